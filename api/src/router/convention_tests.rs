//! Every route of the OpenAPI document follows the rules for pages and ranges.

use axum::body::{Body, to_bytes};
use axum::http::{Request, StatusCode};
use serde_json::Value;
use tower::ServiceExt;

use super::router;
use super::tests::state_of;
use crate::access::source::Sources;
use crate::document::document;
use crate::state::Roles;

/// These answer only their first items, so a null cursor would wrongly mean that there are no more.
const WITHOUT_PAGES: [&str; 4] =
    ["/v1/attribution/paths", "/v1/billing/runs", "/v1/billing/unknown_campaigns", "/v1/quality"];

#[tokio::test]
async fn every_list_has_both_cursor_fields_and_every_range_takes_dates() {
    let document = serde_json::to_value(document()).unwrap();
    let node = router(state_of(Roles { capture: true, serve: true }, Sources::default()));
    for (path, methods) in document["paths"].as_object().unwrap() {
        let operation = &methods["get"];
        let takes =
            |name: &str| operation["parameters"].as_array().into_iter().flatten().any(|one| one["name"] == name);
        let name = operation["responses"]["200"]["content"]["application/json"]["schema"]["$ref"].as_str();
        let schema = name.and_then(|name| document.pointer(&name[1..])).unwrap_or(&Value::Null);
        let has = |field: &str| {
            let mut parts = schema["allOf"].as_array().into_iter().flatten().chain([schema]);
            parts.any(|part| part["properties"][field].is_object())
        };
        let is_paged = takes("cursor") || (has("items") && !WITHOUT_PAGES.contains(&path.as_str()));
        assert_eq!([takes("cursor"), has("next"), has("next_cursor")], [is_paged; 3], "{path}");

        if takes("from") {
            let subject = ["campaign_id", "advertiser_id"].into_iter().find(|name| takes(name) && !path.contains(name));
            let subject = subject.map(|name| format!("&{name}=1")).unwrap_or_default();
            for (from, is_valid) in [("2026-12-01", true), ("noon", false)] {
                let path = path.replace("{ad_id}", "1").replace("{advertiser_id}", "1");
                let uri = format!("{path}?from={from}&to=2026-12-02{subject}");
                let answer = node.clone().oneshot(Request::get(&uri).body(Body::empty()).unwrap()).await.unwrap();
                let status = answer.status();
                let body = to_bytes(answer.into_body(), usize::MAX).await.unwrap();
                assert_eq!(status != StatusCode::BAD_REQUEST, is_valid, "{uri}: {body:?}");
            }
        }
    }
}
