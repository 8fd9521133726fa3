//! The nodes of a cluster, and which of them is asked next.

use std::hash::{BuildHasher, RandomState};
use std::time::Duration;

use clicktally_proto::clock::{Clock, SystemClock};
use reqwest::header::RETRY_AFTER;
use serde_json::{Value, json};
use tokio::time::Instant;

const FIRST_PAUSE: Duration = Duration::from_millis(50);
const RETRY_AFTER_S_MAX: u64 = 60;
/// A single failure is usual when a node restarts, so it is not reported.
const QUIET_FAILURES: u32 = 2;

pub(super) struct Answer {
    /// 0 if there was no answer.
    pub(super) status: u16,
    /// Null for the answer of a proxy.
    pub(super) body: Value,
    retry_after: Duration,
}

impl Answer {
    pub(super) fn list(&self, field: &str) -> &[Value] {
        self.body[field].as_array().map_or(&[], Vec::as_slice)
    }

    pub(super) fn describe(&self) -> String {
        let detail = self.body["detail"].as_str().unwrap_or("it is no answer of clicktally");
        if self.status == 0 { detail.to_owned() } else { format!("the answer is {}: {detail}", self.status) }
    }
}

/// Belongs to one task. It stays with a node until that fails, and gives a failed node a pause.
#[derive(Clone)]
pub(super) struct Nodes {
    /// It sends the key.
    http: reqwest::Client,
    /// Each URL, with the end of its pause.
    nodes: Vec<(String, Instant)>,
    current: usize,
    failures: u32,
    reported_status: Option<u16>,
}

impl Nodes {
    pub(super) fn new(http: reqwest::Client, urls: Vec<String>) -> Nodes {
        let nodes = urls.into_iter().map(|url| (url, Instant::now())).collect();
        Nodes { http, nodes, current: 0, failures: 0, reported_status: None }
    }

    /// When the next node may be asked.
    pub(super) fn ready_at(&self) -> Instant {
        self.nodes[self.current].1
    }

    pub(super) async fn post(&self, path: &str, body: String, deadline: Duration, key: Option<&str>) -> Answer {
        let mut request = self.http.post(format!("{}{path}", self.nodes[self.current].0)).timeout(deadline).body(body);
        if let Some(key) = key {
            request = request.header("idempotency-key", key);
        }
        let answer = async {
            let response = request.send().await?;
            let wait_s = response.headers().get(RETRY_AFTER).and_then(|wait| wait.to_str().ok()?.parse().ok());
            let retry_after = Duration::from_secs(wait_s.unwrap_or(0).min(RETRY_AFTER_S_MAX));
            let status = response.status().as_u16();
            Ok(Answer {
                status,
                body: serde_json::from_slice(&response.bytes().await?).unwrap_or_default(),
                retry_after,
            })
        };
        answer.await.unwrap_or_else(|error: reqwest::Error| {
            let causes = std::iter::successors(Some(&error as &dyn std::error::Error), |error| error.source());
            let detail =
                format!("a node did not answer: {}", Vec::from_iter(causes.map(ToString::to_string)).join(": "));
            Answer { status: 0, body: json!({ "detail": detail }), retry_after: Duration::ZERO }
        })
    }

    pub(super) fn note_success(&mut self) {
        (self.failures, self.reported_status) = (0, None);
    }

    /// Turns to another node. Returns what to report, once for each cause of an outage.
    pub(super) fn note_failure(&mut self, answer: &Answer, pause_max: Duration) -> Option<String> {
        let pause = (FIRST_PAUSE * (1 << self.failures.min(10))).min(pause_max) * (1_000 + draw_permille()) / 2_000;
        self.nodes[self.current].1 = Instant::now() + pause.max(answer.retry_after);
        self.failures = self.failures.saturating_add(1);
        self.turn();
        let is_quiet = self.failures <= QUIET_FAILURES && ![401, 403].contains(&answer.status);
        if is_quiet || self.reported_status.is_some_and(|reported| [0, reported].contains(&answer.status)) {
            return None;
        }
        self.reported_status = Some(answer.status);
        Some(answer.describe())
    }

    /// Turns to the next node in order that has no pause, or else to the one whose pause ends first.
    pub(super) fn turn(&mut self) {
        let (count, now) = (self.nodes.len(), Instant::now());
        let in_order = (1..=count).map(|step| (self.current + step) % count);
        self.current = in_order.min_by_key(|node| self.nodes[*node].1.max(now)).unwrap_or(0);
    }
}

#[allow(clippy::disallowed_methods)] // Two ad servers with one key must not draw the same id.
pub(super) fn draw_id() -> String {
    let random = RandomState::new();
    format!("{}-{:016x}{:016x}", SystemClock.now_ms(), random.hash_one(0), random.hash_one(1))
}

/// From 0 to 999.
#[allow(clippy::disallowed_methods)] // Two ad servers must neither retry nor throttle in step.
pub(super) fn draw_permille() -> u32 {
    u32::try_from(RandomState::new().hash_one(0) % 1_000).unwrap_or(0)
}
