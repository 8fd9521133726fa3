//! What senders of clicks meet: how old a click may be, and what a browser is allowed.

use axum::body::Body;
use axum::http::{Request, StatusCode, header};
use clicktally_proto::clock::{Clock, SystemClock};
use serde_json::json;
use tower::ServiceExt;

use super::router;
use super::tests::state_of;
use crate::access::source::Sources;
use crate::state::{ApiState, Roles};

const TOKEN: &str = "0123456789abcdef0123";

fn node(has_source: bool) -> ApiState {
    let sources = has_source.then(|| (TOKEN.to_owned(), "east".to_owned())).into_iter().collect();
    state_of(Roles { capture: true, serve: true }, Sources::new(sources))
}

fn click(age_s: u64) -> Body {
    let timestamp = SystemClock.now_ms() / 1_000 - age_s;
    json!({"event_id": "e", "timestamp": timestamp, "campaign_id": "c", "ad_id": "a"}).to_string().into()
}

#[tokio::test]
async fn a_named_source_may_repeat_a_click_after_a_long_outage_and_an_anonymous_one_may_not() {
    for (has_source, age_s, status) in [(true, 80_000, 202), (true, 90_000, 400), (false, 200, 202), (false, 400, 400)]
    {
        let request = Request::post("/v1/clicks").header(header::AUTHORIZATION, format!("Bearer {TOKEN}"));
        let answer = router(node(has_source)).oneshot(request.body(click(age_s)).unwrap()).await.unwrap();
        assert_eq!(answer.status().as_u16(), status, "{has_source} {age_s}");
    }
}

#[tokio::test]
async fn only_pages_of_listed_origins_may_read_answers_and_only_those_of_capture() {
    const SHOP: &str = "https://shop.example.com";
    let node = router(ApiState { allowed_origins: vec![SHOP.to_owned()], ..node(true) });
    let ask = async |method: &str, path: &str, origin: &str| {
        let request = Request::builder().method(method).uri(path).header(header::ORIGIN, origin);
        let request = request.header(header::ACCESS_CONTROL_REQUEST_METHOD, "POST");
        let answer = node.clone().oneshot(request.body(click(0)).unwrap()).await.unwrap();
        (answer.status(), answer.headers().get(header::ACCESS_CONTROL_ALLOW_ORIGIN).is_some_and(|to| to == origin))
    };
    assert_eq!(ask("OPTIONS", "/v1/clicks", SHOP).await, (StatusCode::OK, true));
    assert_eq!(ask("POST", "/v1/clicks", SHOP).await, (StatusCode::UNAUTHORIZED, true));
    assert!(!ask("OPTIONS", "/v1/clicks", "https://other.example.com").await.1);
    assert!(!ask("OPTIONS", "/v1/campaigns", SHOP).await.1);
}
