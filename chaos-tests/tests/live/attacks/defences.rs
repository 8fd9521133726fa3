//! Attacks on the ports, the rotation of keys, and the record of requests.

use clicktally_chaos_tests::cluster::binary_beside_this_program;
use clicktally_chaos_tests::eventually::{HANG_MAX, eventually};
use clicktally_chaos_tests::token_issuer::IssuerKey;
use serde_json::{Value, json};

use super::target::{KEY, Target, token};
use crate::up::command;

pub(super) async fn a_stolen_token_of_an_operator_comes_without_the_certificate(target: &Target) {
    let (stolen, url) = (token("operator"), format!("https://{}/v1/cluster", target.config.admin.listen));
    assert_eq!(target.public(&stolen, "/v1/cluster", &[]).await.0, 403);
    assert_eq!(target.curl(&stolen, &url, &[]).await.0, 0);
    assert_eq!(target.curl(&stolen, &url, &["--cert", &target.config.cluster.tls_certificate]).await.0, 0);
    let program = binary_beside_this_program().unwrap();
    eventually("the operator reaches every node", HANG_MAX, async || {
        let status =
            target.run(program.to_str().unwrap(), &["cluster", "status", "--output=json", "--token", &stolen]).await;
        let cluster: Value = serde_json::from_slice(&status.stdout).unwrap_or_default();
        (cluster["halted"] == json!([])).then_some(()).ok_or(format!("{status:?}"))
    })
    .await
    .unwrap();
}

pub(super) async fn an_operator_acts_as_a_node(target: &Target) {
    let url = format!("https://{}/", target.config.node.peer_listen);
    assert_eq!(target.curl("", &url, &["--cert", &target.environment["CLICKTALLY_CLIENT_CERTIFICATE"]]).await.0, 0);
    assert_eq!(target.curl("", &url, &["--cert", &target.config.cluster.tls_certificate]).await.0, 404);
}

pub(super) async fn a_token_is_used_after_the_issuer_has_replaced_its_key(target: &Target) {
    for (old, new) in [(KEY, IssuerKey(2)), (IssuerKey(2), KEY)] {
        let [stolen, fresh] = [old, new].map(|key| key.token(json!({"role": "finance"})));
        assert_eq!(target.public(&stolen, "/v1/campaigns", &[]).await.0, 200);
        target.key_set.send_replace(new.key_set());
        target.until(&fresh, "/v1/campaigns", |status, _| status == 200).await;
        assert_eq!(target.public(&stolen, "/v1/campaigns", &[]).await.0, 401);
    }
}

pub(super) async fn a_reader_hopes_to_leave_no_trace_and_to_find_tokens_on_the_disk(target: &Target) {
    let spy = KEY.token(json!({"role": "finance", "sub": "spy"}));
    assert_eq!(target.public(&spy, &format!("/v1/campaigns/rival?token={spy}"), &[]).await.0, 200);
    for (which, field, expected) in [("--reads", "caller", "spy"), ("--limit=200", "path", "access file")] {
        eventually("it is recorded", HANG_MAX, async || {
            let log = command(&target.data(), &["audit", "log", which]).await.remove(0);
            let is_there = log["requests"].as_array().unwrap().iter().any(|request| request[field] == expected);
            is_there.then_some(()).ok_or(log)
        })
        .await
        .unwrap();
    }
    command(&target.data(), &["audit", "log", "--verify"]).await;
    let found = target.run("grep", &["-rlF", "--exclude-dir=kafka", &spy, "."]).await;
    assert_eq!(String::from_utf8_lossy(&found.stdout), "");
}
