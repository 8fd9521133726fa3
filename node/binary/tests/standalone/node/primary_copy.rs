//! A secondary region's copy of what capture needs from the primary.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::http::{HeaderMap, StatusCode};
use axum::routing::post;
use axum::{Json, Router};
use clicktally_api::access::signed_link::LinkKeys;
use clicktally_api::regions::region_sync::{CopiedRequest, SyncAnswer, SyncQuestion};
use clicktally_node::config::Config;
use clicktally_node::secondary::{PrimaryClient, PrimaryCopy, faults, link_of};
use clicktally_privacy::{Hidden, Subject, SubjectKey};
use clicktally_runtime::job::{Job, Progress};

use crate::mock_node::MockNode;

/// A primary with one link key and one opt-out, which does not list the secondary.
async fn sync(headers: HeaderMap, body: String) -> Result<Json<SyncAnswer>, StatusCode> {
    if headers["authorization"] != "Bearer right" {
        return Err(StatusCode::UNAUTHORIZED);
    }
    let question: SyncQuestion = serde_json::from_str(&body).unwrap();
    let key = SubjectKey([7; 16]);
    let (hashes, key) = (hex::encode(key.hash(&Subject::user("ann").unwrap()).0), hex::encode(key.0));
    let request = CopiedRequest { number: 5, id: "a".into(), is_erasure: false, requested_at_ms: 1, key, hashes };
    let link_keys = BTreeMap::from([("k1".to_owned(), "A".repeat(43))]);
    let link = link_of(&Config::default(), Arc::default());
    link.links.replace(LinkKeys::new(&link_keys).unwrap());
    let requests =
        question.requests_after.is_some_and(|after| after < request.number).then_some(request).into_iter().collect();
    Ok(Json(SyncAnswer { primary: link.own(), link_keys, requests, ..SyncAnswer::default() }))
}

#[tokio::test]
async fn a_node_that_restarts_during_a_cut_has_its_link_keys_and_opt_outs() {
    let node = MockNode::start(Router::new().route("/v1/regions/sync", post(sync)));
    let (folder, mut config) = (tempfile::tempdir().unwrap(), Config::default());
    config.node.data_dir = folder.path().to_owned();
    (config.region.name, config.region.primary, config.region.number) = ("us".into(), "eu".into(), 1);
    config.region.primary_url = node.url.clone();
    config.region.primary_key_file = folder.path().join("key").display().to_string();
    let open = || {
        let primary = Arc::new(PrimaryClient::open(&config.region).unwrap());
        let link = Arc::new(link_of(&config, Arc::default()));
        let hidden = Hidden::default();
        let copy = PrimaryCopy::open(&config, primary, Arc::clone(&link), hidden.clone(), Vec::new().into());
        (copy.unwrap(), link, hidden)
    };

    let (mut copy, ..) = open();
    std::fs::write(&config.region.primary_key_file, "wrong").unwrap();
    assert!(copy.run().await.unwrap_err().reason.contains("a key of the role region"));
    std::fs::write(&config.region.primary_key_file, "right\n").unwrap();
    assert_eq!(copy.run().await, Ok(Progress::Behind));
    let (_, link, _) = open();
    assert!(link.copy.lock().primary.is_none(), "more opt-outs may follow");
    let misfit = copy.run().await.unwrap_err().reason;
    assert!(misfit.starts_with("region us is not in"), "{misfit}");
    assert_eq!(faults(&config).await.unwrap(), [misfit.as_str()]);

    let (mut restarted, link, hidden) = open();
    let primary = link.copy.lock().primary.clone().unwrap();
    assert_eq!(link.own().settings, primary.settings);
    assert!(hidden.refused().has_user("ann") && !hidden.erased().has_user("ann"));
    assert_eq!(restarted.run().await.unwrap_err().reason, misfit, "it continues after the opt-out that it has");
}
