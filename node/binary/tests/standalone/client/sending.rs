//! What the client sends.

use std::sync::Arc;

use axum::Router;
use axum::http::StatusCode;
use axum::routing::post;
use clicktally_client::{Client, Conversion, Impression, json};
use serde_json::Value;

use crate::mock_node::MockNode;

#[tokio::test]
async fn impressions_are_added_up_and_a_batch_keeps_its_id_until_a_node_takes_it() {
    let bodies = Arc::new(parking_lot::Mutex::new(Vec::<Value>::new()));
    let seen = Arc::clone(&bodies);
    let answer = move |body: String| {
        let mut seen = seen.lock();
        seen.push(serde_json::from_str(&body).unwrap());
        let status = if seen.len() < 3 { StatusCode::SERVICE_UNAVAILABLE } else { StatusCode::ACCEPTED };
        std::future::ready((status, r#"{"accepted": 1, "errors": []}"#))
    };
    let node = MockNode::start(Router::new().route("/v1/impressions", post(answer)));
    let client = Client::new([&node.url, &node.url], None).unwrap();
    assert!((0..100).all(|_| client.impressions(Impression { ad_id: "banner", ..Impression::default() }, 1)));
    assert!(client.close().await);

    let bodies = bodies.lock();
    assert_eq!(*bodies, vec![bodies[0].clone(); 3]);
    let items = bodies[0]["items"].as_array().unwrap();
    assert_eq!(items.iter().map(|item| item["count"].as_u64().unwrap()).sum::<u64>(), 100);
    assert!(items.len() <= 2, "one sum for each hour: {items:?}");
}

#[test]
fn a_conversion_that_names_no_consent_sends_none() {
    assert_eq!(json!(Conversion::default()).get("consent"), None);
}
