//! Nodes that talk to each other by TLS, and hosts that are none of them.

use std::process::Command;

use clicktally_chaos_tests::cluster::ClusterOptions;
use clicktally_chaos_tests::trial::Trial;

pub(crate) fn make_certificate(certificate: &str, key: &str) {
    let made = Command::new("openssl")
        .args(["req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1", "-nodes", "-days", "2"])
        .args(["-subj", "/CN=node", "-addext", "subjectAltName=IP:127.0.0.1", "-keyout", key, "-out", certificate])
        .args(["-addext", "basicConstraints=critical,CA:FALSE"])
        .output()
        .unwrap();
    assert!(made.status.success(), "{}", String::from_utf8_lossy(&made.stderr));
}

#[tokio::test]
#[ignore = "long"]
async fn nodes_whose_certificates_change_count_exactly_and_take_no_call_from_a_stranger() {
    let mut trial = Trial::prepare(ClusterOptions::default()).await.unwrap();
    let path = |name: &str| trial.folder().join(name).display().to_string();
    let (certificate, key) = (path("node.pem"), path("node.key"));
    make_certificate(&certificate, &key);
    let secure = [
        // All nodes have the same certificate, so it vouches for each of them.
        ("CLICKTALLY_CLUSTER__TLS_CA", certificate.as_str()),
        ("CLICKTALLY_CLUSTER__TLS_CERTIFICATE", &certificate),
        ("CLICKTALLY_CLUSTER__TLS_KEY", &key),
    ];
    trial.cluster.start_nodes(&secure).await.unwrap();
    trial.cluster.wait_ready().await.unwrap();
    // A node that starts after the change knows the new certificate alone, so the others must have taken it up.
    make_certificate(&certificate, &key);
    for node in &trial.cluster.nodes {
        node.until_logged("reloaded its changed files").await.unwrap();
    }
    trial.cluster.nodes[2].kill().await;
    trial.cluster.nodes[2].start(&secure).await.unwrap();
    trial.cluster.wait_ready().await.unwrap();
    let load = trial.load(&[]).await.unwrap();
    trial.settle_and_check(&load).await.unwrap();

    let config: toml::Table = std::fs::read_to_string(trial.cluster.nodes[0].config()).unwrap().parse().unwrap();
    let address = config["node"]["peer_listen"].as_str().unwrap();
    let client = || {
        let pem = std::fs::read(&certificate).unwrap();
        reqwest::Client::builder().add_root_certificate(reqwest::Certificate::from_pem(&pem).unwrap())
    };
    let identity = [std::fs::read(&key).unwrap(), std::fs::read(&certificate).unwrap()].concat();
    let call = "raft/clicktally/1/0/standing";
    let ask = async |client: reqwest::ClientBuilder, scheme: &str| {
        client.build().unwrap().post(format!("{scheme}://{address}/{call}")).send().await
    };
    assert!(ask(client(), "http").await.is_err(), "without encryption");
    assert!(ask(client(), "https").await.is_err(), "without a certificate");
    let known = client().identity(reqwest::Identity::from_pem(&identity).unwrap());
    assert!(ask(known, "https").await.is_ok(), "a node is let in");
}
