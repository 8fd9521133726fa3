//! The HTTP client with which a secondary calls the primary.

use std::time::Duration;

use anyhow::{Context, ensure};
use axum::body::Bytes;
use axum::http::{HeaderMap, HeaderValue, Response, StatusCode, header};
use clicktally_api::regions::region_sync::{SyncAnswer, SyncQuestion};
use clicktally_api::state::region_link::Primary;
use clicktally_runtime::job::JobError;
use futures::future::BoxFuture;
use serde_json::Value;
use tokio::sync::Semaphore;

use crate::config::RegionSection;

/// During a cut each request holds a connection until its deadline. Capture needs the other file descriptors.
const FORWARDED_MAX: usize = 1_024;
const CONNECT_DEADLINE: Duration = Duration::from_secs(2);
/// An answer may have 32 MB of hashes.
const SYNC_DEADLINE: Duration = Duration::from_secs(120);
/// A connection that a cut has left open is given up after this time.
const SILENCE_MAX: Duration = Duration::from_secs(10);

pub struct PrimaryClient {
    /// Without a final slash. Empty if it is not configured.
    url: String,
    key_file: String,
    http: reqwest::Client,
    forwarded: Semaphore,
}

impl PrimaryClient {
    pub fn open(region: &RegionSection) -> anyhow::Result<PrimaryClient> {
        let mut http = reqwest::Client::builder().no_proxy().redirect(reqwest::redirect::Policy::none());
        if !region.primary_ca.is_empty() {
            let unusable = || format!("region.primary_ca: {} must be a readable PEM file", region.primary_ca);
            let pem = std::fs::read(&region.primary_ca).with_context(unusable)?;
            let certificates = reqwest::Certificate::from_pem_bundle(&pem).with_context(unusable)?;
            ensure!(!certificates.is_empty(), unusable());
            http = certificates.into_iter().fold(http, reqwest::ClientBuilder::add_root_certificate);
        }
        Ok(PrimaryClient {
            url: region.primary_url.trim_end_matches('/').to_owned(),
            key_file: region.primary_key_file.clone(),
            http: http.connect_timeout(CONNECT_DEADLINE).read_timeout(SILENCE_MAX).build()?,
            forwarded: Semaphore::new(FORWARDED_MAX),
        })
    }

    /// Retries what a cut or a restart of the primary explains, and halts for the rest.
    pub(super) async fn sync(&self, question: &SyncQuestion) -> Result<SyncAnswer, JobError> {
        let headers = self.authorization().map_err(|error| JobError::halt(format!("{error:#}")))?;
        let body = serde_json::to_vec(question).map_err(JobError::halt)?;
        let answer = self.send("/v1/regions/sync", headers, body.into(), SYNC_DEADLINE).await;
        let answer =
            answer.map_err(|why| if self.url.is_empty() { JobError::halt(why) } else { JobError::retry(why) })?;
        if let Ok(answer) = serde_json::from_slice(answer.body()) {
            return Ok(answer);
        }
        let problem: Value = serde_json::from_slice(answer.body()).unwrap_or_default();
        let detail = problem["detail"].as_str().unwrap_or("not an answer of clicktally").escape_debug();
        let told = format!("region.primary_url answers {} ({detail})", answer.status());
        Err(match answer.status() {
            status if status.is_server_error() => JobError::retry(told),
            StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN => JobError::halt(format!(
                "{told}: put a key of the role region, from the primary's access file, into region.primary_key_file"
            )),
            _ => JobError::halt(format!("{told}: set it to the primary's HTTP port")),
        })
    }

    /// Sends a batch of the region's pixels. The error says why it must be sent again.
    pub(crate) async fn send_impressions(&self, batch: &Value) -> Result<(), String> {
        let headers = self.authorization().map_err(|error| format!("{error:#}"))?;
        let answer = self.send("/v1/regions/impressions", headers, batch.to_string().into(), SILENCE_MAX).await?;
        let told: Value = serde_json::from_slice(answer.body()).unwrap_or_default();
        if let Some(refused) = told["errors"].get(0) {
            tracing::error!(%refused, "the primary has refused impressions of this region's pixels, so they are lost");
        } else if answer.status() != StatusCode::ACCEPTED {
            let detail = told["detail"].as_str().unwrap_or("not an answer of clicktally").escape_debug();
            return Err(format!("region.primary_url answers {} ({detail})", answer.status()));
        }
        Ok(())
    }

    /// The file is read each time, so that the key may change while the node runs.
    fn authorization(&self) -> anyhow::Result<HeaderMap> {
        if self.key_file.is_empty() {
            return Ok(HeaderMap::new());
        }
        let unusable = || format!("region.primary_key_file: {} must be a readable file with one key", self.key_file);
        let key = std::fs::read_to_string(&self.key_file).with_context(unusable)?;
        let key = HeaderValue::from_str(&format!("Bearer {}", key.trim())).with_context(unusable)?;
        Ok(HeaderMap::from_iter([(header::AUTHORIZATION, key)]))
    }

    async fn send(
        &self,
        path: &str,
        headers: HeaderMap,
        body: Bytes,
        deadline: Duration,
    ) -> Result<Response<Bytes>, String> {
        if self.url.is_empty() {
            return Err("this secondary cannot call the primary: set [region] primary_url".to_owned());
        }
        let failed = |error: reqwest::Error| {
            format!("the primary does not answer at region.primary_url: {:#}", anyhow::Error::from(error.without_url()))
        };
        let request = self.http.post(format!("{}{path}", self.url)).headers(headers).body(body).timeout(deadline);
        let received = request.send().await.map_err(failed)?;
        let mut answer = Response::new(Bytes::new());
        *answer.status_mut() = received.status();
        *answer.headers_mut() = received.headers().clone();
        *answer.body_mut() = received.bytes().await.map_err(failed)?;
        Ok(answer)
    }
}

impl Primary for PrimaryClient {
    fn post<'a>(
        &'a self,
        path: &'a str,
        headers: HeaderMap,
        body: Bytes,
        deadline: Duration,
    ) -> BoxFuture<'a, Result<Response<Bytes>, String>> {
        Box::pin(async move {
            let full = |_| format!("{FORWARDED_MAX} requests of this node already wait for the primary");
            let _place = self.forwarded.try_acquire().map_err(full)?;
            self.send(path, headers, body, deadline).await
        })
    }
}
