//! A proxy in front of a node that counts requests, and spoils some or all of them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::body::{Body, Bytes};
use axum::extract::{DefaultBodyLimit, State};
use axum::http::{HeaderMap, StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use clicktally_proto::clock::{Clock, SystemClock};
use parking_lot::Mutex;
use tokio::task::JoinHandle;

/// As the default of many proxies, this is less than a node takes.
const FAULTY_BYTES_MAX: usize = 500_000;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Mood {
    #[default]
    Sound,
    /// Four requests in ten of each route fail, are delayed or are cut.
    Faulty,
    CutOff,
    /// As a web server that expects TLS.
    Foreign,
}

#[derive(Default)]
pub(super) struct Seen {
    pub(super) mood: Mood,
    pub(super) requests: BTreeMap<String, usize>,
    /// The end of the wait that each route was last told.
    waits: BTreeMap<String, Duration>,
    /// Requests that came before that.
    pub(super) too_early: usize,
}

pub(super) struct Proxy {
    pub(super) url: String,
    pub(super) seen: Arc<Mutex<Seen>>,
    task: JoinHandle<()>,
}

impl Proxy {
    pub(super) async fn start(node: &str) -> Proxy {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (url, seen) = (format!("http://{}", listener.local_addr().unwrap()), Arc::default());
        let state = (node.to_owned(), Arc::clone(&seen), reqwest::Client::builder().no_proxy().build().unwrap());
        let router = Router::new().fallback(forward).layer(DefaultBodyLimit::disable()).with_state(state);
        Proxy { url, seen, task: tokio::spawn(async { axum::serve(listener, router).await.unwrap() }) }
    }

    pub(super) fn requests(&self, path: &str) -> usize {
        self.seen.lock().requests.get(path).copied().unwrap_or(0)
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// The connection ends in the middle of the answer.
fn cut() -> Response {
    let broken = futures::stream::iter([Err::<Bytes, _>(std::io::Error::other("cut"))]);
    (StatusCode::ACCEPTED, Body::from_stream(broken)).into_response()
}

async fn forward(
    State((node, seen, http)): State<(String, Arc<Mutex<Seen>>, reqwest::Client)>,
    uri: Uri,
    headers: HeaderMap,
    body: Bytes,
) -> Response {
    let (path, now) = (uri.path().to_owned(), SystemClock.monotonic());
    let (mood, turn) = {
        let mut seen = seen.lock();
        let too_early = usize::from(seen.waits.get(&path).is_some_and(|until| now < *until));
        seen.too_early += too_early;
        let count = seen.requests.entry(path.clone()).or_default();
        *count += 1;
        let turn = *count % 10;
        (seen.mood, turn)
    };
    let fault = if mood == Mood::Faulty { turn } else { 0 };
    match (mood, fault) {
        (Mood::CutOff, _) => return cut(),
        (Mood::Foreign, _) => return (StatusCode::BAD_REQUEST, "<h1>Bad request</h1>").into_response(),
        (_, 3) => return (StatusCode::BAD_GATEWAY, "<h1>Bad gateway</h1>").into_response(),
        // A check that has timed out may be followed by the next one at once, so checks are not told to wait.
        (_, 5) if path != "/v1/budget/check" => {
            seen.lock().waits.insert(path, now + Duration::from_secs(1));
            return (StatusCode::TOO_MANY_REQUESTS, [("retry-after", "1")]).into_response();
        }
        (_, 5 | 8) => tokio::time::sleep(Duration::from_millis(700)).await,
        _ => {}
    }
    if mood == Mood::Faulty && body.len() > FAULTY_BYTES_MAX {
        return StatusCode::PAYLOAD_TOO_LARGE.into_response();
    }
    let own = ["authorization", "content-type", "idempotency-key"];
    let headers = headers.iter().filter(|(name, _)| own.contains(&name.as_str()));
    let headers = headers.map(|(name, value)| (name.clone(), value.clone())).collect();
    let answer = http.post(node + &path).headers(headers).body(body).send().await.unwrap();
    let answer = (answer.status(), answer.bytes().await.unwrap());
    // The node has taken the request, and its client does not learn that.
    if fault == 1 { cut() } else { answer.into_response() }
}
