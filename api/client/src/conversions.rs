//! Sends conversions, for a shop's server.

use std::time::Duration;

use reqwest::StatusCode;
use serde::{Deserialize, Serialize};
use thiserror::Error;

/// A node waits five seconds for Kafka.
const DEADLINE: Duration = Duration::from_secs(15);

/// The fields of `POST /v1/conversions`. Set `user_id`, `click_id` or both.
#[derive(Clone, Default, Serialize)]
pub struct Conversion {
    pub event_id: String,
    /// RFC 3339 or epoch seconds.
    pub timestamp: String,
    pub advertiser_id: String,
    pub user_id: Option<String>,
    pub click_id: Option<String>,
    pub value: Option<clicktally_proto::money::Money>,
    /// With `Some(false)`, neither `user_id` nor `click_id` is stored.
    pub consent: Option<bool>,
    /// Takes back the conversion with this `event_id` and `timestamp`.
    pub retracted: bool,
}

/// Repeating it unchanged cannot succeed.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub struct RefusedConversion {
    /// Its position among those sent, from 0.
    pub index: usize,
    pub detail: String,
}

/// No conversion is acknowledged. Sending them again is safe.
#[derive(Debug, Error)]
pub enum SendError {
    #[error("the node did not answer: {0}")]
    Http(#[from] reqwest::Error),
    #[error("the node answered {status}: {detail}")]
    Status { status: u16, detail: String },
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Answer {
    detail: String,
    errors: Vec<RefusedConversion>,
}

/// Cheap to clone.
#[derive(Clone)]
pub struct ConversionClient {
    http: reqwest::Client,
    url: String,
    key: Option<String>,
}

impl ConversionClient {
    /// `url`: the base URL of the nodes with the role `capture`.
    ///
    /// # Errors
    /// The HTTP client cannot start.
    pub fn new(url: &str, key: Option<&str>) -> Result<ConversionClient, SendError> {
        let (http, key) = (reqwest::Client::builder().no_proxy().timeout(DEADLINE).build()?, key.map(str::trim));
        let url = format!("{}/v1/conversions", url.trim_end_matches('/'));
        Ok(ConversionClient { http, url, key: key.map(str::to_owned) })
    }

    /// Sends 1 to 1,000 conversions, and returns the refused ones. All others are durable.
    ///
    /// # Errors
    /// The request failed as a whole.
    pub async fn send(&self, conversions: &[Conversion]) -> Result<Vec<RefusedConversion>, SendError> {
        let mut request = self.http.post(&self.url).json(conversions);
        if let Some(key) = &self.key {
            request = request.bearer_auth(key);
        }
        let response = request.send().await?;
        let status = response.status();
        if status == StatusCode::ACCEPTED {
            return Ok(response.json::<Answer>().await?.errors);
        }
        match response.json::<Answer>().await.unwrap_or_default() {
            Answer { errors, .. } if !errors.is_empty() && errors.len() == conversions.len() => Ok(errors),
            Answer { detail, .. } => Err(SendError::Status { status: status.as_u16(), detail }),
        }
    }
}
