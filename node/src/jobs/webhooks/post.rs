//! One POST to a webhook. Signatures follow the Standard Webhooks specification.
//!
//! *Promises*: no redirect is followed, and no body of an answer is read. No error quotes a URL or a secret.

use std::time::Duration;

use anyhow::{Context, ensure};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use chrono::DateTime;
use clicktally_database::webhooks::deliveries::Failure;
use clicktally_proto::event_time::UnixMillis;
use reqwest::StatusCode;
use reqwest::header::RETRY_AFTER;
use ring::hmac;
use serde_json::{Value, json};
use url::Url;

const POST_DEADLINE: Duration = Duration::from_secs(10);
const SECRET_BYTES_MIN: usize = 24;
const USER_AGENT: &str = concat!("clicktally/", env!("CARGO_PKG_VERSION"));
/// An event is tried for three days, so a longer pause would lose it.
const RETRY_AFTER_MAX: Duration = Duration::from_secs(24 * 3_600);
/// Some receivers answer 500 to a type of event that they do not know. After so many failures it counts as a refusal.
const SERVER_ERRORS_MAX: i32 = 2;

/// An answer other than 2xx.
#[derive(Debug, thiserror::Error)]
#[error("the webhook answers {status}")]
struct Declined {
    status: StatusCode,
    retry_after: Option<String>,
}

/// Whether a server error may still be the receiver's outage. An event that was refused before gets no new patience,
/// which would hold up the others.
pub fn has_patience(failures: i32, was_refused: bool) -> bool {
    failures < SERVER_ERRORS_MAX && !was_refused
}

/// What an error of a post says about the receiver.
pub fn failure_of(error: &anyhow::Error, has_patience: bool, now_ms: UnixMillis) -> Failure {
    let Some(Declined { status, retry_after }) = error.downcast_ref() else {
        return Failure::Unavailable { retry_after: Duration::ZERO };
    };
    let until = |text: &str| u64::try_from(DateTime::parse_from_rfc2822(text).ok()?.timestamp()).ok();
    let seconds = |text: &str| text.parse().ok().or_else(|| Some(until(text)?.saturating_sub(now_ms / 1_000)));
    let asked = retry_after.as_deref().and_then(seconds).map(Duration::from_secs);
    match (status.as_u16(), asked) {
        (410, _) => Failure::Gone,
        (408 | 429, _) | (..400 | 500.., Some(_)) => {
            Failure::Unavailable { retry_after: asked.unwrap_or_default().min(RETRY_AFTER_MAX) }
        }
        (400..500, _) => Failure::Refused,
        (500 | 501, None) if !has_patience => Failure::Refused,
        _ => Failure::Unavailable { retry_after: Duration::ZERO },
    }
}

/// A receiver, and the secrets that sign what it gets.
pub struct Endpoint {
    url: Url,
    keys: Vec<hmac::Key>,
}

impl Endpoint {
    /// `secret` has one secret in each line.
    ///
    /// # Errors
    /// There is no secret, or a weak one.
    pub fn new(url: Url, secret: &str) -> anyhow::Result<Endpoint> {
        Ok(Endpoint { url, keys: keys_in(secret)? })
    }

    /// An error names the configuration key of its file, which begins with `key_prefix`.
    pub(crate) fn from_files(key_prefix: &str, url_file: &str, secret_file: &str) -> anyhow::Result<Endpoint> {
        let url = url_in(url_file).with_context(|| format!("{key_prefix}url_file"))?;
        let text = std::fs::read_to_string(secret_file).with_context(|| format!("cannot read {secret_file}"));
        text.and_then(|text| Endpoint::new(url, &text)).with_context(|| format!("{key_prefix}secret_file"))
    }

    /// A receiver drops a repeated `id`.
    #[clicktally_proto::boxed]
    pub async fn post(
        &self,
        client: &reqwest::Client,
        id: &str,
        body: String,
        now_ms: UnixMillis,
    ) -> anyhow::Result<()> {
        let time_s = now_ms / 1_000;
        let request = client
            .post(self.url.clone())
            .header("content-type", "application/json")
            .header("webhook-id", id)
            .header("webhook-timestamp", time_s.to_string())
            .header("webhook-signature", signatures(&self.keys, &format!("{id}.{time_s}.{body}")));
        send(request.body(body)).await
    }
}

/// Chats show `text`, and would read an id in angle brackets as a link or a mention.
pub fn body_of(event_type: &str, timestamp: &str, text: &str, data: &Value) -> String {
    let text = text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;");
    let text = format!("clicktally: {text}");
    json!({"type": event_type, "timestamp": timestamp, "text": text, "data": data}).to_string()
}

pub(crate) fn url_in(file: &str) -> anyhow::Result<Url> {
    let text = std::fs::read_to_string(file).with_context(|| format!("cannot read {file}"))?;
    text.trim().parse().with_context(|| format!("{file} must hold one URL"))
}

/// Follows no redirect.
pub fn client() -> anyhow::Result<reqwest::Client> {
    let client = reqwest::Client::builder().user_agent(USER_AGENT).timeout(POST_DEADLINE);
    Ok(client.redirect(reqwest::redirect::Policy::none()).build()?)
}

/// The URL of a chat's webhook is its password, so no error names it.
pub(crate) async fn send(request: reqwest::RequestBuilder) -> anyhow::Result<()> {
    let answer = request.send().await.map_err(reqwest::Error::without_url);
    let answer = answer.context("the webhook does not answer")?;
    let retry_after = answer.headers().get(RETRY_AFTER).and_then(|value| Some(value.to_str().ok()?.to_owned()));
    ensure!(answer.status().is_success(), Declined { status: answer.status(), retry_after });
    Ok(())
}

fn keys_in(text: &str) -> anyhow::Result<Vec<hmac::Key>> {
    const REMEDY: &str = "write one with: echo whsec_$(openssl rand -base64 32)";
    let lines = text.trim_start_matches('\u{feff}').lines().map(str::trim).zip(1..);
    let mut keys = Vec::new();
    for (line, number) in lines.filter(|(line, _)| !line.is_empty()) {
        let secret = STANDARD.decode(line.strip_prefix("whsec_").unwrap_or(line)).unwrap_or_default();
        ensure!(
            secret.len() >= SECRET_BYTES_MIN,
            "line {number} is not {SECRET_BYTES_MIN} or more bytes in Base64; {REMEDY}"
        );
        keys.push(hmac::Key::new(hmac::HMAC_SHA256, &secret));
    }
    ensure!(!keys.is_empty(), "the file has no secret; {REMEDY}");
    Ok(keys)
}

fn signatures(keys: &[hmac::Key], content: &str) -> String {
    let signature = |key: &hmac::Key| format!("v1,{}", STANDARD.encode(hmac::sign(key, content.as_bytes())));
    keys.iter().map(signature).collect::<Vec<_>>().join(" ")
}
