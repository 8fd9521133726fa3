//! The client that adds up impressions.

use std::sync::Arc;

use axum::Router;
use axum::http::StatusCode;
use axum::routing::post;
use clicktally_client::{Impression, ImpressionClient, ImpressionError};

use crate::mock_node::MockNode;

#[tokio::test]
async fn impressions_are_added_up_and_a_batch_keeps_its_id_until_a_node_takes_it() {
    let bodies = Arc::new(parking_lot::Mutex::new(Vec::new()));
    let seen = Arc::clone(&bodies);
    let answer = move |body: String| {
        let mut seen = seen.lock();
        seen.push(body);
        std::future::ready(match seen.len() {
            1 | 2 => (StatusCode::SERVICE_UNAVAILABLE, "{}"),
            3 => (StatusCode::ACCEPTED, "{}"),
            _ => (StatusCode::ACCEPTED, r#"{"errors": [{"index": 0, "detail": "no such ad"}]}"#),
        })
    };
    let node = MockNode::start(Router::new().route("/v1/impressions", post(answer)));
    let client = ImpressionClient::new([&node.url, &node.url], None, drop).unwrap();
    let shown = Impression { ad_id: "banner", ..Impression::default() };
    (0..100).for_each(|_| client.add(shown, 1).unwrap());
    assert!(matches!(client.add(Impression::default(), 1), Err(ImpressionError::Invalid("ad_id", _))));
    assert!(matches!(client.flush().await, Err(ImpressionError::Unsent(_))));
    client.add(Impression { publisher: Some(&"x".repeat(3_000)), ..shown }, 7).unwrap();
    assert!(matches!(client.flush().await, Err(ImpressionError::Refused { impressions: 7, .. })));
    client.flush().await.unwrap();

    let bodies = bodies.lock();
    let counts = |body: &str| {
        body.split("\"count\":")
            .skip(1)
            .map(|rest| rest.split('}').next().unwrap().parse::<u64>().unwrap())
            .sum::<u64>()
    };
    assert_eq!(Vec::from_iter(bodies.iter().map(|body| counts(body))), [100, 100, 100, 7]);
    assert!(bodies[0] == bodies[2] && bodies[0][..60] != bodies[3][..60], "{bodies:?}");
}
