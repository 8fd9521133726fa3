//! A door that answers as capture does, for tests of programs that send clicks.

use std::sync::{Arc, Mutex};

use axum::Router;
use axum::http::{HeaderMap, StatusCode};
use axum::routing::post;
use serde_json::{Value, json};

/// Takes every click but those of ad 13, and asks for a token.
#[derive(Clone, Default)]
pub(crate) struct FakeCapture {
    pub(crate) taken: Arc<Mutex<Vec<Value>>>,
}

pub(crate) const TOKEN: &str = "a-token-of-this-test";

impl FakeCapture {
    fn answer(&self, headers: &HeaderMap, body: &str) -> (StatusCode, String) {
        if headers.get("authorization").is_none_or(|value| value != &format!("Bearer {TOKEN}")) {
            return (StatusCode::UNAUTHORIZED, "{}".to_owned());
        }
        let (mut accepted, mut errors) = (0, Vec::new());
        for (index, line) in body.lines().enumerate() {
            let click: Value = serde_json::from_str(line).unwrap();
            if click["ad_id"] == 13 || click["ad_id"] == "13" {
                errors.push(json!({"index": index, "type": "/problems/click-field-invalid", "detail": "ad 13"}));
            } else {
                accepted += 1;
                self.taken.lock().unwrap().push(click);
            }
        }
        let status = if accepted == 0 { StatusCode::BAD_REQUEST } else { StatusCode::ACCEPTED };
        (status, json!({"accepted": accepted, "errors": errors}).to_string())
    }

    /// Returns the base URL.
    pub(crate) async fn start(&self) -> String {
        let capture = self.clone();
        let route = post(move |headers: HeaderMap, body: String| async move { capture.answer(&headers, &body) });
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        tokio::spawn(async move { axum::serve(listener, Router::new().route("/v1/clicks", route)).await });
        url
    }
}
