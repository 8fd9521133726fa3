//! Repeats a request for as long as a bucket asks its clients to slow down.

use std::time::Duration;

use async_trait::async_trait;
use clicktally_archive::slow_down::Patient;
use object_store::client::{HttpClient, HttpError, HttpRequest, HttpResponse, HttpService};
use tokio::time::Instant;

/// Answers 503 until this time.
#[derive(Debug)]
struct Scaling(Instant);

#[async_trait]
impl HttpService for Scaling {
    async fn call(&self, _: HttpRequest) -> Result<HttpResponse, HttpError> {
        let mut answer = HttpResponse::new(String::new().into());
        *answer.status_mut() = (if Instant::now() < self.0 { 503_u16 } else { 200 }).try_into().unwrap();
        Ok(answer)
    }
}

#[tokio::test(start_paused = true)]
async fn a_request_outlasts_minutes_of_slowing_down_but_not_an_hour() {
    for (minutes, status) in [(0, 200), (4, 200), (60, 503)] {
        let client = Patient(HttpClient::new(Scaling(Instant::now() + Duration::from_secs(60 * minutes))));
        assert_eq!(client.call(HttpRequest::new(Vec::new().into())).await.unwrap().status(), status);
    }
}
