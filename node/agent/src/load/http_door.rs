//! Sends clicks through `POST /v1/clicks`, as NDJSON. A batch whose outcome is unclear is sent again to the next node
//! with the same `event_id`s. A retry is a duplicate, never a second click.

use std::fmt::{self, Write};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{bail, ensure};
use chrono::{DateTime, SecondsFormat};
use tokio::sync::{Mutex, mpsc};
use tokio::time::Instant;

use super::door::{Batch, Door, QUEUE_BATCHES_MAX};
use super::options::LoadOptions;
use super::plan::{Fate, PlannedClick};
use super::progress::LoadWatch;
use crate::capture_client::{Attempt, CaptureClient, RefusedItem};

/// Bounds of the requests in flight at once. A node allows one address 256 connections.
const REQUESTS_MIN: usize = 4;
const REQUESTS_MAX: usize = 256;
/// A load keeps its rate while answers take at most this long.
const ANSWER_MS: u64 = 100;
/// The pause between two attempts of one batch. Nodes that are down answer at once, and must not be asked in a tight
/// loop.
const PAUSE_BEFORE_REPEAT: Duration = Duration::from_millis(100);
/// A node that is frozen holds a batch up for the deadline of a request, so it is not tried often.
const RETURN_AFTER: Duration = Duration::from_secs(60);
const PAUSE_MAX: Duration = Duration::from_secs(5);

pub(super) fn open(options: &LoadOptions, watch: &Arc<LoadWatch>) -> anyhow::Result<Door> {
    let sender = HttpSender::new(options, watch)?;
    let (queue, batches) = mpsc::channel(QUEUE_BATCHES_MAX);
    let workers = Arc::new(Workers { sender, batches: Mutex::new(batches) });
    let requests = requests_in_flight(options.rate, options.http_batch);
    let task = tokio::spawn(async move {
        let workers = (0..requests).map(|worker| workers.clone().work(worker));
        futures::future::try_join_all(workers).await.map(|_| ())
    });
    Ok(Door::new("HTTP", options.http_batch, queue, task))
}

fn requests_in_flight(clicks_per_s: u64, request_clicks: usize) -> usize {
    let clicks = usize::try_from(clicks_per_s.saturating_mul(ANSWER_MS) / 1_000).unwrap_or(usize::MAX);
    clicks.div_ceil(request_clicks).clamp(REQUESTS_MIN, REQUESTS_MAX)
}

struct Workers {
    sender: HttpSender,
    batches: Mutex<mpsc::Receiver<Batch>>,
}

impl Workers {
    /// Takes batches until there are no more. Each worker has a node of its own. It stays with another one that
    /// answers in its place, and tries its own again from time to time.
    async fn work(self: Arc<Workers>, worker: usize) -> anyhow::Result<()> {
        let own = worker % self.sender.capture.urls().len();
        let (mut node, mut tried_at) = (own, Instant::now());
        loop {
            if node == own || tried_at.elapsed() >= RETURN_AFTER {
                (node, tried_at) = (own, Instant::now());
            }
            let Some(batch) = self.batches.lock().await.recv().await else { return Ok(()) };
            let refused = self.sender.deliver(&mut node, &body_of(&batch), batch.len()).await?;
            let malformed = batch.iter().filter(|click| click.fate == Fate::Malformed).count();
            ensure!(
                refused.len() == malformed,
                "{} refused {} clicks of a batch that has {malformed} malformed ones; the first: {:?}",
                self.sender.capture.urls()[node],
                refused.len(),
                refused.first()
            );
        }
    }
}

/// Sends batches, each until it is answered.
pub(super) struct HttpSender {
    capture: CaptureClient,
    give_up: Duration,
    watch: Arc<LoadWatch>,
}

impl HttpSender {
    pub(super) fn new(options: &LoadOptions, watch: &Arc<LoadWatch>) -> anyhow::Result<HttpSender> {
        Ok(HttpSender {
            capture: CaptureClient::new(&options.urls, &options.token)?,
            give_up: Duration::from_secs(options.give_up_s),
            watch: watch.clone(),
        })
    }

    /// Returns once every click of the batch is durable or refused; the refused ones in their order. Starts at `node`,
    /// and leaves there the one that answered.
    pub(super) async fn deliver(
        &self,
        node: &mut usize,
        body: &str,
        clicks: usize,
    ) -> anyhow::Result<Vec<RefusedItem>> {
        let mut cause = "no answer came".to_owned();
        let attempts = self.repeat_until_answered(node, body, clicks, &mut cause);
        let Ok(answer) = tokio::time::timeout(self.give_up, attempts).await else {
            let (give_up, urls) = (self.give_up, self.capture.urls().join(", "));
            bail!(
                "a batch was not acknowledged within {give_up:?} by {urls}: {cause}; check --url, and the nodes' health"
            )
        };
        let refused = answer?;
        self.watch.add_acknowledged(clicks);
        Ok(refused)
    }

    /// Leaves in `cause` why the last attempt failed.
    async fn repeat_until_answered(
        &self,
        node: &mut usize,
        body: &str,
        clicks: usize,
        cause: &mut String,
    ) -> anyhow::Result<Vec<RefusedItem>> {
        loop {
            let pause = match self.capture.attempt(*node, body, clicks).await? {
                Attempt::Answered(refused) => return Ok(refused),
                Attempt::Busy(pause) => {
                    "the node is overloaded".clone_into(cause);
                    pause.min(PAUSE_MAX)
                }
                Attempt::Unclear(reason) => {
                    *cause = reason;
                    *node = (*node + 1) % self.capture.urls().len();
                    PAUSE_BEFORE_REPEAT
                }
            };
            self.watch.add_repeat();
            tokio::time::sleep(pause).await;
        }
    }
}

fn body_of(batch: &[PlannedClick]) -> String {
    let mut body = String::with_capacity(batch.len() * 320);
    for click in batch {
        write_line(&mut body, click);
    }
    body
}

/// As a JSON string. Most need no escape, and so no copy.
fn quoted(text: &str) -> impl fmt::Display {
    fmt::from_fn(move |f| {
        if text.bytes().any(|byte| matches!(byte, ..b' ' | b'"' | b'\\')) {
            write!(f, "{}", serde_json::Value::from(text))
        } else {
            write!(f, "\"{text}\"")
        }
    })
}

pub(super) fn write_line(body: &mut String, click: &PlannedClick) {
    let millis = i64::try_from(click.event_time_ms).unwrap_or(i64::MAX);
    let timestamp =
        DateTime::from_timestamp_millis(millis).unwrap_or_default().to_rfc3339_opts(SecondsFormat::Millis, true);
    let id = |id: u64, written: &str| if written.is_empty() { id.to_string() } else { quoted(written).to_string() };
    // Writing to a string cannot fail. A malformed click lacks its ad.
    let _ = write!(body, r#"{{"event_id":{},"timestamp":"{timestamp}","#, quoted(&click.event_id));
    if click.fate != Fate::Malformed {
        let _ = write!(body, r#""ad_id":{},"#, id(click.ad_id, &click.ad_text));
    }
    for (name, value) in [
        ("user_agent", click.user_agent.as_ref()),
        ("ip_address", &click.ip_address),
        ("country", click.country.as_ref()),
        ("device_type", click.device_type.as_ref()),
        ("region", &click.region),
        ("ad_format", &click.ad_format),
        ("user_id", &click.user_id),
        ("impression_token", &click.impression_token),
        ("publisher", &click.publisher),
        ("consent", &click.consent),
    ] {
        if !value.is_empty() {
            let _ = write!(body, r#""{name}":{},"#, quoted(value));
        }
    }
    if click.cost_per_click_micros > 0 {
        let (whole, micros) = (click.cost_per_click_micros / 1_000_000, click.cost_per_click_micros % 1_000_000);
        let _ = write!(body, r#""cost_per_click":"{whole}.{micros:06}","#);
    }
    let _ = writeln!(body, r#""campaign_id":{}}}"#, id(click.campaign_id, &click.campaign_text));
}

#[cfg(test)]
mod tests {
    use clicktally_proto::identity::id_text::id_of;

    use super::super::plan::DoorKind;
    use super::*;
    use crate::token::TokenOptions;

    #[tokio::test]
    async fn a_load_that_gives_up_names_the_refused_connection() {
        let not_listening = tokio::net::TcpSocket::new_v4().unwrap();
        not_listening.bind(([127, 0, 0, 1], 0).into()).unwrap();
        let url = format!("http://{}", not_listening.local_addr().unwrap());
        let capture = CaptureClient::new(&[url], &TokenOptions::default()).unwrap();
        let sender = HttpSender { capture, give_up: Duration::from_secs(3), watch: Arc::default() };
        let error = sender.deliver(&mut 0, "{}", 1).await.unwrap_err().to_string();
        assert!(error.contains("Connection refused"), "{error}");
    }

    #[test]
    fn small_requests_at_a_high_rate_get_more_connections() {
        let loads = [(0, 500), (20_000, 500), (20_000, 100), (u64::MAX, 1)];
        assert_eq!(loads.map(|(rate, clicks)| requests_in_flight(rate, clicks)), [4, 4, 20, 256]);
    }

    #[test]
    fn a_line_is_one_json_object_with_the_contracts_names() {
        let click = PlannedClick {
            door: DoorKind::Http,
            fate: Fate::Counted,
            event_id: "r-\"1\"".into(),
            ad_id: 5,
            campaign_id: id_of("spring").unwrap(),
            ad_text: String::new(),
            campaign_text: "spring".into(),
            event_time_ms: 1_790_000_000_123,
            user_agent: "agent".into(),
            country: "PT".into(),
            device_type: "mobile".into(),
            region: String::new(),
            ad_format: String::new(),
            impression_token: String::new(),
            publisher: String::new(),
            consent: String::new(),
            ip_address: "203.0.113.1".into(),
            user_id: "user-7".into(),
            cost_per_click_micros: 1_020_003,
        };
        let body = body_of(&[click.clone(), PlannedClick { fate: Fate::Malformed, ..click }]);
        let lines: Vec<serde_json::Value> = body.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
        assert_eq!(lines[0]["event_id"], "r-\"1\"");
        assert_eq!(lines[0]["timestamp"], "2026-09-21T14:13:20.123Z");
        assert_eq!((&lines[0]["ad_id"], &lines[0]["campaign_id"]), (&5.into(), &"spring".into()));
        assert_eq!((&lines[0]["user_id"], &lines[0]["cost_per_click"]), (&"user-7".into(), &"1.020003".into()));
        assert!(lines[1].get("ad_id").is_none());
    }
}
