//! One POST to a webhook: its signatures, its body, and what its answer means.

use std::time::Duration;

use axum::Router;
use axum::http::{HeaderMap, StatusCode};
use axum::response::AppendHeaders;
use axum::routing::post;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use clicktally_database::webhooks::deliveries::Failure;
use clicktally_node::jobs::webhooks::post::{Endpoint, body_of, client, failure_of, has_patience};
use serde_json::{Value, json};

use crate::mock_node::MockNode;

#[tokio::test]
async fn each_secret_signs_and_a_weak_one_is_refused_by_its_line() {
    let check = async |headers: HeaderMap| {
        // Of "id.1.{}", by Python's hmac module.
        let signature = "v1,WV7h4qrFpwqWOSO9BYyqj7gItg4BNbsWG7rxmGMgGKA=";
        assert_eq!(headers["webhook-signature"], format!("{signature} {signature}"));
    };
    let receiver = MockNode::start(Router::new().fallback(post(check)));
    let with = |secrets: &str| Endpoint::new(receiver.url.parse().unwrap(), secrets);
    let secret = STANDARD.encode([7; 32]);
    let endpoint = with(&format!("\u{feff}whsec_{secret}\r\n\r\n{secret}\r\n")).unwrap();
    endpoint.post(&client().unwrap(), "id", "{}".to_owned(), 1_000).await.unwrap();
    let error = with(&format!("whsec_{secret}\nhunter22")).err().unwrap().to_string();
    assert!(error.starts_with("line 2") && !error.contains("hunter22"), "{error}");
    assert!(with("\n").is_err());
}

#[tokio::test]
async fn an_answer_pauses_all_events_or_sets_one_aside() {
    let client = client().unwrap();
    let pause = |seconds| Failure::Unavailable { retry_after: Duration::from_secs(seconds) };
    for (status, retry_after, failures, expected) in [
        (410, Some("5"), 0, Failure::Gone),
        (400, Some("3600"), 0, Failure::Refused),
        (429, None, 9, pause(0)),
        (429, Some("600"), 0, pause(600)),
        (503, Some("Thu, 01 Jan 1970 00:10:00 GMT"), 0, pause(540)),
        (503, Some("999999999"), 0, pause(86_400)),
        (503, Some("soon"), 9, pause(0)),
        (500, None, 1, pause(0)),
        (500, None, 2, Failure::Refused),
    ] {
        let answer =
            (StatusCode::from_u16(status).unwrap(), AppendHeaders(retry_after.map(|text| ("retry-after", text))));
        let receiver = MockNode::start(Router::new().fallback(post(answer)));
        let endpoint = Endpoint::new(receiver.url.parse().unwrap(), &STANDARD.encode([7; 32])).unwrap();
        let error = endpoint.post(&client, "id", String::new(), 0).await.unwrap_err();
        assert_eq!(failure_of(&error, has_patience(failures, false), 60_000), expected, "{status} {retry_after:?}");
    }
    assert!(!has_patience(0, true));
}

#[test]
fn a_chat_reads_no_mention_in_the_text() {
    let body: Value = serde_json::from_str(&body_of("a", "b", "<!all> & co", &json!({"id": "<!all>"}))).unwrap();
    assert_eq!(body["text"], "clicktally: &lt;!all&gt; &amp; co");
    assert_eq!(body["data"]["id"], "<!all>");
}
