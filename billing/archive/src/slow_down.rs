//! Repeats a request for as long as a bucket asks its clients to slow down.
//!
//! S3 answers `503 SlowDown` while it scales a prefix, which takes minutes. The retries of `object_store` end within
//! seconds. Raising those would also delay the error of a wrong address or a stopped server.

use std::time::Duration;

use async_trait::async_trait;
use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpRequest, HttpResponse, HttpService, ReqwestConnector,
};
use tokio::time::Instant;

/// How long a throttled request is retried. It must stay below 15 minutes, after which the request's signature expires.
pub(crate) const PATIENCE: Duration = Duration::from_secs(5 * 60);
const PAUSE_MIN: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(10);
/// Service Unavailable, and Too Many Requests, which other stores answer.
const SLOW_DOWN: [u16; 2] = [503, 429];

#[derive(Debug)]
pub(crate) struct OutlastSlowDown;

impl HttpConnector for OutlastSlowDown {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(Patient(ReqwestConnector::default().connect(options)?)))
    }
}

/// Repeats the requests of this client for up to five minutes.
#[derive(Debug)]
pub struct Patient(pub HttpClient);

#[async_trait]
impl HttpService for Patient {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let began = Instant::now();
        loop {
            let (answer, waited) = (self.0.execute(request.clone()).await?, began.elapsed());
            if !SLOW_DOWN.contains(&answer.status().as_u16()) || waited >= PATIENCE {
                return Ok(answer);
            }
            if waited >= PAUSE_MAX {
                tracing::warn!("the archive's bucket asks its clients to slow down, so requests wait");
            }
            // The pause grows with the time since the first answer, which differs between requests and so spreads them.
            tokio::time::sleep(waited.clamp(PAUSE_MIN, PAUSE_MAX)).await;
        }
    }
}
