//! An advertiser signs in through oauth2-proxy, which is set up as `docs/operating/login-proxy.md` says.

use clicktally_chaos_tests::cluster::ClusterOptions;
use clicktally_chaos_tests::trial::Trial;
use serde_json::json;
use tokio::process::Command;

use super::walk;
use crate::access::create;
use crate::programs::{PROJECT, printed};

#[tokio::test]
#[ignore = "long"]
async fn an_advertiser_comes_back_through_a_login_proxy() {
    let mut install = Command::new(format!("{PROJECT}/deploy/conda-packages"));
    let proxy = printed(install.args(["login-proxy", "oauth2-proxy=7.15.1"])).await + "/bin/oauth2-proxy";
    let mut trial = Trial::prepare(ClusterOptions { nodes: 1, ..ClusterOptions::default() }).await.unwrap();
    let file = trial.folder().join("access.toml");
    let (_, operator_key) = create(&file, &["ops", "--role=operator"]).await;
    let file = file.to_str().unwrap();
    trial.cluster.start_nodes(&[super::PATIENT, ("CLICKTALLY_ACCESS__FILE", file)]).await.unwrap();
    trial.cluster.client = trial.cluster.client.with_key(&operator_key).unwrap();
    trial.cluster.wait_ready().await.unwrap();

    let client = &trial.cluster.client;
    let euros = |units: i64| json!({ "amount_micros": units * 1_000_000, "currency": "EUR" });
    let advertiser = json!({ "name": "Acme", "credit_limit": euros(100) });
    trial.until("the advertiser exists", async || client.put("/v1/advertisers/acme", &advertiser).await).await.unwrap();
    let terms = json!({ "advertiser_id": "acme", "cost_per_click": euros(1), "budget": euros(10) });
    client.put("/v1/campaigns/spring", &terms).await.unwrap();
    let guide = format!("{PROJECT}/docs/operating/login-proxy.md");
    walk("login_proxy.py", &[&trial.cluster.nodes[0].url, file, &proxy, &guide]).await;
    assert_eq!(client.get("/v1/campaigns/spring").await.unwrap()["budget"], euros(20));
}
