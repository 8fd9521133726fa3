//! What a stranger reaches: with keys, without keys, and where capture is open to pages.

use std::sync::Arc;

use axum::Router;
use axum::body::Body;
use axum::extract::Request;
use clicktally_proto::clock::{Clock, SystemClock};
use serde_json::{Value, json};
use tower::ServiceExt;

use super::router;
use super::tests::{concrete, state_of};
use crate::access::access_file::tests::one_key_each;
use crate::access::address_rates::AddressRates;
use crate::access::gate::Gate;
use crate::access::own_machine::tests::head;
use crate::access::role::Grant;
use crate::access::source::Sources;
use crate::routes::ROUTES;
use crate::state::{ApiState, Roles};

const SHOP: &str = "https://shop.example.com";
const OF_SHOP: &str = "origin: https://shop.example.com";
const FORWARDED: &str = "x-forwarded-for: 203.0.113.7";
const TOKEN: &str = "authorization: Bearer secret";

fn state(has_keys: bool, sources: Sources) -> ApiState {
    let gate = has_keys.then(|| Arc::new(Gate::new(one_key_each().0, Arc::new(SystemClock))));
    ApiState { gate, allowed_origins: vec![SHOP.to_owned()], ..state_of(Roles { capture: true, serve: true }, sources) }
}

fn named(name: &str) -> Sources {
    Sources::new([("secret".to_owned(), name.to_owned())].into())
}

/// Asks over loopback, as a proxy or a browser on the node's machine does.
async fn ask(node: &Router, method: &str, path: &str, lines: &[&str], body: String) -> (u16, Value) {
    let mut head = head("127.0.0.1", lines);
    (head.method, head.uri) = (method.parse().unwrap(), path.parse().unwrap());
    let (head, body) = node.clone().oneshot(Request::from_parts(head, Body::from(body))).await.unwrap().into_parts();
    let body = axum::body::to_bytes(body, usize::MAX).await.unwrap();
    (head.status.as_u16(), serde_json::from_slice(&body).unwrap_or_default())
}

/// The id of one and the same click, which depends on its source, or the status of the refusal.
async fn send(node: &Router, lines: &[&str]) -> Result<Value, u16> {
    let click = json!({"event_id": "e", "timestamp": SystemClock.now_ms() / 1_000, "campaign_id": "c", "ad_id": "a"});
    match ask(node, "POST", "/v1/clicks", lines, click.to_string()).await {
        (202, answer) => Ok(answer["results"][0]["click_id"].clone()),
        (status, _) => Err(status),
    }
}

#[tokio::test]
async fn without_keys_a_stranger_reaches_only_trackers_pixels_and_probes() {
    const PUBLIC: [&str; 5] = ["/v1/click", "/v1/postback", "/v1/impression", "/healthz", "/readyz"];
    let node = router(state(false, Sources::default()));
    let routes = ROUTES.iter().map(|route| (route.method.as_str(), concrete(route.path)));
    for (method, path) in routes.chain(["/openapi.json", "/docs/"].map(|path| ("GET", path.to_owned()))) {
        for line in [FORWARDED, "host: rebound.example", "origin: https://other.example"] {
            let (status, answer) = ask(&node, method, &path, &[line], "{}".to_owned()).await;
            let names_remedy = answer["detail"].as_str().is_some_and(|detail| detail.contains("[access] file"));
            assert_eq!(status == 403 && names_remedy, !PUBLIC.contains(&path.as_str()), "{method} {path} {line}");
        }
    }
}

#[tokio::test]
async fn a_token_of_sources_keeps_its_source_beside_keys_and_behind_a_proxy() {
    let keys = one_key_each().1;
    let key = |grant: Grant| format!("authorization: Bearer {}", keys[grant.place()]);
    let (alone, beside_keys) = (router(state(false, named("east"))), router(state(true, named("east"))));
    let of_east = send(&alone, &[TOKEN, FORWARDED]).await.unwrap();
    assert_eq!(send(&beside_keys, &[TOKEN, FORWARDED]).await, Ok(of_east.clone()));
    assert_ne!(send(&beside_keys, &[&key(Grant::AdServer)]).await.unwrap(), of_east);
    assert_eq!(send(&beside_keys, &[&key(Grant::Finance)]).await, Err(403));
    assert_eq!((send(&alone, &[]).await, send(&beside_keys, &[]).await), (Err(401), Err(401)));
    for (node, status) in [(&alone, 403), (&beside_keys, 401)] {
        assert_eq!(ask(node, "GET", "/v1/campaigns", &[TOKEN, FORWARDED], String::new()).await.0, status);
    }
}

#[tokio::test]
async fn an_allowed_origin_replaces_no_key_until_capture_is_opened_to_its_pages() {
    let trial = router(state(false, Sources::default()));
    let of_anonymous = send(&trial, &[]).await;
    assert_eq!(send(&trial, &[OF_SHOP]).await, of_anonymous, "a browser of this machine");
    assert_eq!(send(&trial, &[OF_SHOP, FORWARDED]).await, Err(403));
    assert_eq!(send(&router(state(true, Sources::default())), &[OF_SHOP]).await, Err(401));
    for (has_keys, sources, refusal) in
        [(true, Sources::default(), 401), (false, Sources::default(), 403), (false, named("east"), 401)]
    {
        let node = router(state(has_keys, sources.open_to(vec![SHOP.to_owned()])));
        assert_eq!(send(&node, &[OF_SHOP, FORWARDED]).await, of_anonymous);
        assert_eq!(send(&node, &["origin: https://other.example", FORWARDED]).await, Err(refusal));
        assert_eq!(send(&node, &[FORWARDED]).await, Err(refusal));
        let status = ask(&node, "GET", "/v1/campaigns", &[OF_SHOP, FORWARDED], String::new()).await.0;
        assert_eq!(status, if has_keys { 401 } else { 403 });
    }
}

#[tokio::test]
async fn behind_an_undeclared_proxy_each_visitor_has_a_limit_of_its_own_and_no_header_lifts_it() {
    let sources = Sources::default().open_to(vec![SHOP.to_owned()]);
    let node = router(ApiState { address_rates: AddressRates::new(1), ..state(true, sources) });
    // A thousand items use up the limit for longer than this test takes at any speed.
    let is_limited = async |list: &str| {
        let (line, body) = (format!("x-forwarded-for: {list}"), json!(vec![json!({}); 1_000]).to_string());
        ask(&node, "POST", "/v1/clicks", &[OF_SHOP, &line], body).await.0 == 429
    };
    assert!(!is_limited("203.0.113.7").await);
    for forged in ["198.51.100.1, 203.0.113.7", "127.0.0.1, 203.0.113.7", "é, 203.0.113.7"] {
        assert!(is_limited(forged).await, "{forged}");
    }
    assert!(!is_limited("203.0.113.8").await);
}
