//! How the sample calls a node's HTTP interface.

use std::time::Duration;

use anyhow::ensure;
use reqwest::{Method, StatusCode};
use serde_json::Value;

/// A new cluster answers 503 until it has a leader.
const ATTEMPTS_MAX: u32 = 120;
const RETRY_PAUSE: Duration = Duration::from_millis(500);
const ANSWER_DEADLINE: Duration = Duration::from_secs(30);

pub(super) struct Caller {
    client: reqwest::Client,
    url: String,
    key: String,
}

impl Caller {
    pub(super) fn new(url: &str, key: &str) -> anyhow::Result<Caller> {
        let client = reqwest::Client::builder().no_proxy().timeout(ANSWER_DEADLINE).build()?;
        Ok(Caller { client, url: url.to_owned(), key: key.to_owned() })
    }

    /// The request must be safe to repeat. A `body` of null is not sent.
    pub(super) async fn call(&self, method: Method, path: &str, body: &Value) -> anyhow::Result<Value> {
        let url = format!("{}{path}", self.url);
        let mut attempts = 0;
        let response = loop {
            let request = self.client.request(method.clone(), &url).bearer_auth(&self.key);
            let sent = if body.is_null() { request } else { request.json(body) }.send().await;
            attempts += 1;
            let is_answered = sent.as_ref().is_ok_and(|response| response.status() != StatusCode::SERVICE_UNAVAILABLE);
            if is_answered || attempts == ATTEMPTS_MAX {
                break sent?;
            }
            tokio::time::sleep(RETRY_PAUSE).await;
        };
        let status = response.status();
        let answer = response.text().await?;
        ensure!(status.is_success(), "{method} {path} answers {status}: {answer}");
        Ok(serde_json::from_str(&answer)?)
    }
}
