//! The client beside nodes that answer, are silent, and die.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use axum::http::StatusCode;
use axum::routing::post;
use axum::{Json, Router};
use clicktally_client::{Client, ClientError, json};

use crate::mock_node::MockNode;

/// Longer than any test takes.
const LONG_MS: u32 = 3_600_000;
const HANG_MAX: Duration = Duration::from_secs(60);

/// Lets one campaign be served, until `is_down` is set.
fn serving(valid_for_ms: u32, grace_ms: u32, is_down: Arc<AtomicBool>) -> MockNode {
    let result = json!({"decision": "serve", "valid_for_ms": valid_for_ms, "grace_ms": grace_ms});
    let answer = move || {
        let status = if is_down.load(Ordering::Relaxed) { StatusCode::SERVICE_UNAVAILABLE } else { StatusCode::OK };
        std::future::ready((status, Json(json!({"results": [result.clone()]}))))
    };
    MockNode::start(Router::new().route("/v1/budget/check", post(answer)))
}

/// Waits until so many of 1,000 impressions are served.
async fn until_served(client: &Client, permille: std::ops::RangeInclusive<usize>) {
    let mut turns = tokio::time::interval(Duration::from_millis(10));
    let asking = async {
        while !permille.contains(&(0..1_000).filter(|_| client.may_serve("spring")).count()) {
            turns.tick().await;
        }
    };
    tokio::time::timeout(HANG_MAX, asking).await.unwrap_or_else(|_| panic!("never served: {permille:?}"));
}

#[tokio::test]
async fn a_silent_node_is_passed_by() {
    let never = async || std::future::pending::<()>().await;
    let silent = MockNode::start(Router::new().route("/v1/budget/check", post(never)));
    let node = serving(LONG_MS, 0, Arc::default());
    let client = Client::new([&silent.url, &node.url], None).unwrap();
    until_served(&client, 1_000..=1_000).await;
    assert!(!client.may_serve(""));
    assert!(matches!(Client::new([""; 0], None), Err(ClientError::NoNode)));
}

#[tokio::test]
async fn without_any_node_only_a_tolerance_allows_a_part() {
    for (grace_ms, permille) in [(0, 0..=0), (LONG_MS, 400..=600)] {
        let is_down = Arc::new(AtomicBool::new(false));
        let node = serving(1_000, grace_ms, Arc::clone(&is_down));
        let client = Client::new([&node.url], None).unwrap();
        until_served(&client, 1_000..=1_000).await;
        is_down.store(true, Ordering::Relaxed);
        until_served(&client, permille).await;
    }
}
