//! `clicktally cluster status` and `skip`.

use std::sync::mpsc;

use axum::routing::{get, post};
use axum::{Json, Router};
use serde_json::{Value, json};

use super::{printed, rows};
use crate::mock_node::MockNode;

/// The view of the node that is asked first. The members are numbered from 1.
fn cluster_of(members: &[&MockNode], shards: &Value) -> Value {
    let nodes = (1..).zip(members).map(|(node, member)| json!({ "node": node, "http_address": member.address }));
    json!({ "groups": [{ "nodes": Vec::from_iter(nodes), "shards": shards }] })
}

#[test]
fn what_only_a_node_knows_comes_from_that_node() {
    // Node 1 owned shard 1 until a moment ago.
    let first = MockNode::answering(json!({
        "groups": [{ "shards": [
            { "shard": 0, "move_pause_ms": 7 }, { "shard": 1, "move_pause_ms": 9 }, { "shard": 2, "move_pause_ms": 3 },
        ] }],
        "halted": [{ "part": "shard", "number": 0, "reason": "offset 5 is lost" }],
    }));
    let broken = MockNode::start(Router::new());
    let shards = json!([{ "shard": 0, "owner": 1 }, { "shard": 1, "owner": 2 }, { "shard": 2, "owner": null }]);
    let asked = MockNode::answering(cluster_of(&[&first, &broken], &shards));
    let status: Value = serde_json::from_str(&printed("cluster status --output json", &asked)).unwrap();
    let pauses = [0, 1, 2].map(|shard| status["groups"][0]["shards"][shard]["move_pause_ms"].as_u64());
    assert_eq!(pauses, [Some(7), None, None]);
    let silence = format!("it does not answer: {}/v1/cluster answered 404 Not Found: ", broken.url);
    let halted = json!([
        { "node": 1, "part": "shard", "number": 0, "reason": "offset 5 is lost" },
        { "node": 2, "part": "node", "reason": silence },
    ]);
    assert_eq!(status["halted"], halted);
}

#[test]
fn only_a_halted_shard_can_skip_and_the_request_names_where_it_is() {
    let halted = json!([{ "part": "shard", "number": 3 }, { "part": "window publisher", "number": 4 }]);
    let owner = MockNode::answering(json!({ "halted": halted }));
    let shards = json!([{ "shard": 3, "epoch": 5, "committed_offset": 70 }, { "shard": 4 }]);
    let (sent, received) = mpsc::channel();
    let take = move |Json(body): Json<Value>| async move { sent.send(body).unwrap() };
    let router = Router::new().route("/v1/cluster", get(Json(cluster_of(&[&owner], &shards))));
    let asked = MockNode::start(router.route("/v1/cluster/shards/{shard}/skip", post(take)));
    let skip = |shard: u16| printed(&format!("cluster skip {shard} 90 --by ann --reason lost"), &asked);
    assert!(skip(3).contains("shard 3 resumes at offset 90"));
    assert!(skip(4).contains("no node says that shard 4 is halted"));
    assert!(skip(5).contains("there is no shard 5"));
    let request = json!({ "offset": 90, "expected_epoch": 5, "expected_offset": 70, "by": "ann", "reason": "lost" });
    assert_eq!(Vec::from_iter(received.try_iter()), [request]);
}

#[test]
fn only_a_drained_node_is_called_safe_to_stop() {
    let node = |draining: bool, safe: bool| json!({ "draining": draining, "safe_to_stop": safe, "leaving": false });
    let nodes = [node(true, true), node(true, false), node(false, true), json!({ "down": true, "leaving": true })];
    let said = printed("cluster status", &MockNode::answering(json!({ "nodes": nodes })));
    let states: Vec<&str> = rows(&said).iter().map(|row| row[1]).collect();
    assert_eq!(states, ["state", "drained, safe to stop", "draining", "serving", "down"]);
}
