//! Asks nodes to take clicks by `POST /v1/clicks`, and reads what an answer means for each click of the batch.

use std::time::Duration;

use anyhow::{Context, bail, ensure};
use clicktally_capture::click_fields::ClickRefusal;
use reqwest::StatusCode;
use reqwest::header::{CONTENT_TYPE, RETRY_AFTER};
use serde::Deserialize;

use crate::token::TokenOptions;
use crate::told_once::warn_once;

const REQUEST_DEADLINE: Duration = Duration::from_secs(10);
const CONNECT_DEADLINE: Duration = Duration::from_secs(2);
/// Connections to one node that are kept open: as many as a load has requests in flight.
const IDLE_CONNECTIONS_MAX: usize = 256;

/// Capture's answer to a batch.
#[derive(Debug, Deserialize)]
struct CaptureAnswer {
    accepted: usize,
    errors: Vec<RefusedItem>,
    #[serde(default)]
    warnings: Vec<String>,
}

/// Capture's answer to a batch of which it takes no click.
#[derive(Debug, Deserialize)]
struct RefusedBatch {
    errors: Vec<RefusedItem>,
}

/// A click that the server refuses. No repeat would change that.
#[derive(Debug, Deserialize)]
pub(crate) struct RefusedItem {
    /// Position in the batch.
    pub(crate) index: usize,
    #[serde(rename = "type")]
    problem: String,
    pub(crate) detail: String,
}

impl RefusedItem {
    /// As a node would answer.
    pub(crate) fn of(index: usize, refusal: &ClickRefusal) -> RefusedItem {
        RefusedItem { index, problem: refusal.problem_kind().uri().to_owned(), detail: refusal.to_string() }
    }

    /// The last part of the problem's address, such as `click-field-invalid`.
    pub(crate) fn kind(&self) -> &str {
        self.problem.rsplit('/').next().unwrap_or_default()
    }
}

pub(crate) enum Attempt {
    /// Every click is durable, except these, which are in the order of the batch.
    Answered(Vec<RefusedItem>),
    Busy(Duration),
    /// The clicks may be durable or not, for this reason. Repeat them, at another node.
    Unclear(String),
}

pub(crate) struct CaptureClient {
    client: reqwest::Client,
    urls: Vec<String>,
}

impl CaptureClient {
    /// `urls`: the nodes' base URLs.
    ///
    /// # Errors
    /// The token cannot be read or sent.
    pub(crate) fn new(urls: &[String], token: &TokenOptions) -> anyhow::Result<CaptureClient> {
        let settings = reqwest::Client::builder()
            .timeout(REQUEST_DEADLINE)
            .connect_timeout(CONNECT_DEADLINE)
            .pool_max_idle_per_host(IDLE_CONNECTIONS_MAX);
        let urls = urls.iter().map(|url| format!("{}/v1/clicks", url.trim_end_matches('/'))).collect();
        Ok(CaptureClient { client: token.client_of(settings)?, urls })
    }

    /// The address that takes clicks, for each node.
    pub(crate) fn urls(&self) -> &[String] {
        &self.urls
    }

    /// Sends NDJSON of so many clicks once.
    ///
    /// # Errors
    /// The answer is a verdict on the whole batch that no repeat would change.
    pub(crate) async fn attempt(&self, node: usize, body: &str, clicks: usize) -> anyhow::Result<Attempt> {
        let url = &self.urls[node];
        let request = self.client.post(url).header(CONTENT_TYPE, "application/x-ndjson").body(body.to_owned());
        let response = match request.send().await {
            Ok(response) => response,
            Err(error) => return Ok(Attempt::Unclear(format!("{:#}", anyhow::Error::from(error)))),
        };
        let status = response.status();
        if status == StatusCode::TOO_MANY_REQUESTS {
            let after = response.headers().get(RETRY_AFTER).and_then(|value| value.to_str().ok()?.parse().ok());
            return Ok(Attempt::Busy(Duration::from_secs(after.unwrap_or(1))));
        }
        let text = response.text().await;
        // A node without the capture role rejects the batch; another node may have the role.
        if status.is_server_error() || status == StatusCode::MISDIRECTED_REQUEST {
            return Ok(Attempt::Unclear(format!("{url} answered {status}: {}", text.unwrap_or_default())));
        }
        let text = match text {
            Ok(text) => text,
            Err(error) => return Ok(Attempt::Unclear(format!("{:#}", anyhow::Error::from(error)))),
        };
        if matches!(status, StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN) {
            bail!(
                "{url} does not know the token ({status}): give that of a source by --token-file, CLICKTALLY_TOKEN or --token"
            );
        }
        if status == StatusCode::BAD_REQUEST
            && let Ok(RefusedBatch { errors }) = serde_json::from_str(&text)
            && errors.len() == clicks
        {
            return Ok(Attempt::Answered(errors));
        }
        if !status.is_success() {
            bail!("{url} refused a batch with {status}: {text}");
        }
        let CaptureAnswer { accepted, errors, warnings } =
            serde_json::from_str(&text).context("cannot decode capture's answer")?;
        // An answer that does not match this batch, or only a part of it, does not acknowledge it.
        ensure!(
            accepted + errors.len() == clicks && errors.is_sorted_by(|a, b| a.index < b.index),
            "{url} took {accepted} clicks of a batch of {clicks} and refused {}",
            errors.len()
        );
        for warning in warnings {
            // Warnings of one kind differ only in their numbers.
            warn_once(&warning.replace(char::is_numeric, ""), || {
                format!("capture warns: {}", warning.replace(char::is_control, "?"))
            });
        }
        Ok(Attempt::Answered(errors))
    }
}
