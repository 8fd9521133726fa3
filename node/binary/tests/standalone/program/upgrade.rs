//! `clicktally cluster upgrade check` and `canary`.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use axum::Router;
use axum::routing::{MethodRouter, get};
use serde_json::{Value, json};

use super::printed;
use crate::mock_node::MockNode;

/// Three voters, all current.
fn view(node: u64) -> Value {
    let group = json!({
        "group": 0, "leader": 1, "voters": [1, 2, 3], "applied_index": 500, "staleness_ms": 40, "nodes": [], "shards": [],
    });
    json!({ "node": node, "nodes": [], "groups": [group], "halted": [] })
}

fn before_and_after(answers: [String; 2]) -> MethodRouter {
    let asked = Arc::new(AtomicUsize::new(0));
    get(move || std::future::ready(answers[asked.fetch_add(1, Ordering::Relaxed).min(1)].clone()))
}

/// Each route gives its first answer once, and its second answer from then on.
fn member(views: [Value; 2], metrics: [String; 2]) -> MockNode {
    let build = r#"{"supported_level": 5, "announced_level": 5, "newest_migration": 1}"#;
    let router = Router::new()
        .route("/v1/cluster", before_and_after(views.map(|view| view.to_string())))
        .route("/metrics", before_and_after(metrics))
        .route("/v1/cluster/upgrade", get(build));
    MockNode::start(router)
}

/// The result of `cluster upgrade` for these members, which are numbered from 1.
fn upgrade(action: &str, members: &[MockNode]) -> Value {
    let record = |(node, member): (u64, &MockNode)| json!({ "node": node, "http_address": member.address, "can_aggregate": false });
    let mut first = view(1);
    first["groups"][0]["nodes"] = (1..).zip(members).map(record).collect();
    let said = printed(&format!("cluster upgrade {action} --output json"), &MockNode::answering(first));
    serde_json::from_str(&said).unwrap_or_else(|_| panic!("{said}"))
}

/// Three voters and a learner, after a change to the view of one node.
fn refused(changed: u64, pointer: &str, value: &Value) -> Vec<String> {
    let members = [1, 2, 3, 4].map(|node| {
        let mut view = view(node);
        view["groups"][0]["voters_are_changing"] = false.into();
        if node == changed {
            *view.pointer_mut(pointer).unwrap() = value.clone();
        }
        MockNode::answering(view)
    });
    serde_json::from_value(upgrade("check", &members)["refusals"].take()).unwrap()
}

#[test]
fn a_replica_that_is_behind_is_refused_and_a_voter_also_leaves_bare_quorum() {
    assert_eq!(refused(2, "/groups/0/applied_index", &json!(400)), [""; 0]);
    assert_eq!(
        refused(4, "/groups/0/applied_index", &json!(399)),
        ["the replica of group 0 on node 4 is behind: it lacks 101 entries"]
    );
    assert_eq!(
        refused(2, "/groups/0/staleness_ms", &json!(6_000)),
        [
            "the replica of group 0 on node 2 is behind: it was last current 6000 ms ago",
            "group 0 is at bare quorum: 2 of 3 voters are current, and it needs 2"
        ]
    );
}

#[test]
fn a_single_voter_an_election_a_halted_part_and_silence_are_refused() {
    assert!(refused(1, "/groups/0/voters", &json!([1]))[0].contains("bare quorum"));
    assert_eq!(refused(1, "/groups/0/leader", &Value::Null), ["group 0 has no leader"]);
    assert_eq!(refused(1, "/groups/0/voters_are_changing", &json!(true)), ["group 0 is changing its voters"]);
    let halted = refused(3, "/halted", &json!([{ "part": "archive", "reason": "full" }]));
    assert_eq!(halted, ["node 3 has halted archive: full"]);
    let silence = upgrade("check", &[MockNode::start(Router::new())]);
    assert!(silence["refusals"][0].as_str().unwrap().starts_with("node 1 does not answer: "), "{silence}");
}

/// One check of a watch over node 1.
fn canary_check(name: &str, members: &[MockNode]) -> Value {
    let result = upgrade("canary 1 --watch-s 0", members);
    result["checks"].as_array().unwrap().iter().find(|check| check["check"] == name).unwrap().clone()
}

#[test]
fn only_server_errors_of_the_service_count() {
    let series = [
        ("/v1/clicks", 2, 90),
        ("/v1/clicks", 4, 3),
        ("/v1/ads/{ad_id}", 5, 7),
        ("/readyz", 5, 50),
        ("/v1/cluster/upgrade", 2, 9),
    ];
    let line = |(route, class, count)| {
        format!("clicktally_http_responses_total{{class=\"{class}xx\",route=\"{route}\"}} {count}")
    };
    let canary = member([1, 1].map(view), [String::new(), series.map(line).join("\n")]);
    let check = canary_check("error_rate", &[canary, member([2, 2].map(view), Default::default())]);
    assert!(check["detail"].as_str().unwrap().starts_with("answers with status 5xx: 7 of 100 "), "{check}");
}

#[test]
fn a_canary_that_restarts_halts_alone_or_is_down_fails() {
    // The canary was started at second 7. `halted` names the nodes whose archive is halted after the watch.
    let judge = |started_s: u64, halted: &[u64], silent_ms: Option<u64>| {
        let members = [1, 2].map(|node| {
            let mut after = view(node);
            after["nodes"] = json!([{ "node": 1, "silent_ms": silent_ms, "command_level": 5, "leaving": false }]);
            if halted.contains(&node) {
                after["halted"] = json!([{ "part": "archive", "reason": "" }]);
            }
            if node == 1 && silent_ms.is_some() {
                after = Value::Null;
            }
            member([view(node), after], [7, started_s].map(|second| format!("process_start_time_seconds {second}")))
        });
        canary_check("health", &members)["outcome"].take()
    };
    assert_eq!([judge(7, &[], None), judge(7, &[1, 2], None)], ["pass"; 2]);
    assert_eq!([judge(8, &[], None), judge(7, &[1], None)], ["fail"; 2]);
    assert_eq!(judge(7, &[], Some(9_000)), "fail");
    assert_eq!(judge(7, &[], Some(100)), "inconclusive", "its peers hear it");
}
