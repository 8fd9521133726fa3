//! The client that an ad server keeps for as long as it runs.

use std::sync::Arc;
use std::time::Duration;

use clicktally_proto::click::shared_id::holds_macro;
use clicktally_proto::clock::{Clock, SystemClock};
use clicktally_proto::text::time::format_time;
use reqwest::Url;
use reqwest::header::{AUTHORIZATION, CONTENT_TYPE, HeaderMap, HeaderValue};
use reqwest::redirect::Policy;
use serde::Serialize;
use serde_json::{Value, json};
use thiserror::Error;
use tokio::time::Instant;

use super::budgets::Budgets;
use super::items::Impression;
use super::nodes::{Nodes, draw_id};
use super::report::{Report, ReportKind, Reporter, Subject};
use super::sender::Sender;

/// No field of a click may be longer. A node cuts or drops such a value, but refuses a request that is too large.
const TEXT_CHARS_MAX: usize = 2_100;
const ITEM_BYTES_MAX: usize = 100_000;
const HOUR_S: u64 = 3_600;
const PREPARE_WAIT: Duration = Duration::from_secs(5);

#[derive(Debug, Error)]
pub enum ClientError {
    #[error("give the URL of at least one node, such as https://clicks.example")]
    NoNode,
    #[error("the key contains invalid characters: give it as `clicktally access create` shows it")]
    Key,
    #[error("the HTTP client cannot start: {0}")]
    Http(#[from] reqwest::Error),
}

/// Set the fields that you need, and end with `..Options::default()`.
#[derive(Clone)]
pub struct Options {
    /// A key of the role `ad_server`.
    pub key: Option<String>,
    /// Bounds each of the queues of clicks, impressions and conversions.
    pub queue_max: usize,
    /// How long [`Client::close`] waits for the nodes.
    pub close_timeout: Duration,
    /// Learns of every item that is refused, dropped or warned of. The default writes to the standard error.
    pub on_report: Arc<dyn Fn(Report) + Send + Sync>,
}

impl Default for Options {
    #[allow(clippy::print_stderr)] // A click must not be lost in silence, and the crate knows no logger.
    fn default() -> Options {
        let on_report = Arc::new(|report: Report| eprintln!("clicktally: {report}"));
        Options { key: None, queue_max: 100_000, close_timeout: Duration::from_secs(30), on_report }
    }
}

/// Cheap to clone; all clones share their answers and queues. Call [`Client::close`] before the program ends, because the
/// queues are only in memory.
#[derive(Clone)]
pub struct Client(Arc<Parts>);

struct Parts {
    budgets: Budgets,
    clicks: Sender,
    impressions: Sender,
    conversions: Sender,
    close_timeout: Duration,
}

impl Parts {
    fn begin_closing(&self) -> [&Sender; 3] {
        self.budgets.close();
        let senders = [&self.clicks, &self.impressions, &self.conversions];
        senders.iter().for_each(|sender| sender.begin_closing());
        senders
    }
}

/// The tasks end once they have sent what is queued.
impl Drop for Parts {
    fn drop(&mut self) {
        self.begin_closing();
    }
}

impl Client {
    /// `urls`: the base URLs of nodes, such as `https://clicks.example`. `key` has the role `ad_server`.
    ///
    /// # Errors
    /// `NoNode` if there is no URL, or one is not that of a web server or has a user; `Key`; `Http`.
    ///
    /// # Panics
    /// Panics outside a tokio runtime.
    pub fn new(urls: impl IntoIterator<Item = impl Into<String>>, key: Option<&str>) -> Result<Client, ClientError> {
        Client::with_options(urls, Options { key: key.map(str::to_owned), ..Options::default() })
    }

    /// # Errors
    /// As [`Client::new`].
    ///
    /// # Panics
    /// Panics outside a tokio runtime.
    pub fn with_options(
        urls: impl IntoIterator<Item = impl Into<String>>,
        options: Options,
    ) -> Result<Client, ClientError> {
        let urls = Vec::from_iter(urls.into_iter().map(|url| url.into().trim().trim_end_matches('/').to_owned()));
        let is_web = |url: &String| {
            Url::parse(url).is_ok_and(|url| ["http", "https"].contains(&url.scheme()) && !url.authority().contains('@'))
        };
        if urls.is_empty() || !urls.iter().all(is_web) {
            return Err(ClientError::NoNode);
        }
        let mut headers = HeaderMap::from_iter([(CONTENT_TYPE, HeaderValue::from_static("application/json"))]);
        if let Some(key) = options.key.as_deref().map(str::trim).filter(|key| !key.is_empty()) {
            let mut bearer = HeaderValue::from_str(&format!("Bearer {key}")).map_err(|_| ClientError::Key)?;
            bearer.set_sensitive(true);
            headers.insert(AUTHORIZATION, bearer);
        }
        let http = reqwest::Client::builder().no_proxy().redirect(Policy::none()).default_headers(headers).build()?;
        let nodes = Nodes::new(http, urls);
        let reporter = |subject| Reporter { subject, on_report: Arc::clone(&options.on_report) };
        let [clicks, impressions, conversions] = [Subject::Click, Subject::Impressions, Subject::Conversion]
            .map(|subject| Sender::start(nodes.clone(), options.queue_max, reporter(subject)));
        let budgets = Budgets::start(nodes, reporter(Subject::Check));
        Ok(Client(Arc::new(Parts { budgets, clicks, impressions, conversions, close_timeout: options.close_timeout })))
    }

    /// Whether to show the campaign's ad now. It applies the throttle, and is `false` without a fresh answer. It never
    /// waits, so the first question about a campaign gets `false` unless [`Client::prepare`] has named it.
    pub fn may_serve(&self, campaign_id: &str) -> bool {
        self.0.budgets.may_serve(campaign_id)
    }

    /// Waits up to five seconds for the first answers about these campaigns. Returns whether all have come.
    pub async fn prepare<'a>(&self, campaign_ids: impl IntoIterator<Item = &'a str>) -> bool {
        self.0.budgets.prepare(&Vec::from_iter(campaign_ids), PREPARE_WAIT).await
    }

    /// Queues a click with the fields of `POST /v1/clicks`, and supplies `event_id` and `timestamp` where they are missing.
    /// `false`: it was reported instead.
    pub fn click(&self, fields: &impl Serialize) -> bool {
        add_event(&self.0.clicks, serde_json::to_value(fields))
    }

    /// As [`Client::click`], with the fields of `POST /v1/conversions`, such as a [`Conversion`](crate::Conversion).
    pub fn conversion(&self, fields: &impl Serialize) -> bool {
        add_event(&self.0.conversions, serde_json::to_value(fields))
    }

    /// Counts so many impressions in the present hour. Their sums are sent every 15 seconds.
    pub fn impressions(&self, Impression { campaign_id, ad_id, publisher }: Impression<'_>, count: u64) -> bool {
        let (publisher, hour_s) =
            (publisher.filter(|name| !name.is_empty()), SystemClock.now_ms() / 1_000 / HOUR_S * HOUR_S);
        let fields = json!({ "ad_id": ad_id, "campaign_id": campaign_id, "publisher": publisher, "timestamp": hour_s });
        add(&self.0.impressions, fields, Some(count))
    }

    /// Sends what is queued. What is left after the timeout is reported as dropped, and the result is then `false`.
    pub async fn close(&self) -> bool {
        let (until, mut is_sent) = (Instant::now() + self.0.close_timeout, true);
        for sender in self.0.begin_closing() {
            is_sent &= sender.finish_closing(until).await;
        }
        is_sent
    }
}

fn add_event(sender: &Sender, fields: serde_json::Result<Value>) -> bool {
    let Some(mut fields) = fields.ok().filter(Value::is_object) else {
        sender.reporter.tell(ReportKind::Refused, "its fields cannot be sent: give a struct or a map", None);
        return false;
    };
    let is_missing = |fields: &Value, name: &str| fields[name].is_null() || fields[name] == "";
    // A retraction with a random id would take nothing back. Without one, a node refuses it.
    if is_missing(&fields, "event_id") && fields["retracted"] != true {
        fields["event_id"] = draw_id().into();
    }
    if is_missing(&fields, "timestamp") && is_missing(&fields, "click_timestamp") {
        fields["timestamp"] = format_time(SystemClock.now_ms()).into();
    }
    // A node would name such a click by its place in the batch, which a split changes, so a retry could count twice.
    if sender.reporter.subject == Subject::Click
        && fields["event_id"].as_str().is_some_and(|id| holds_macro(id.as_bytes()))
    {
        let detail = "event_id holds a macro, and gets a random id instead: let the ad server fill it in";
        sender.reporter.tell(ReportKind::Warned, detail, Some(fields.clone()));
        fields["event_id"] = draw_id().into();
    }
    add(sender, fields, None)
}

fn add(sender: &Sender, mut fields: Value, count: Option<u64>) -> bool {
    for value in fields.as_object_mut().into_iter().flat_map(|fields| fields.values_mut()) {
        if let Value::String(text) = value
            && let Some((end, _)) = text.char_indices().nth(TEXT_CHARS_MAX)
        {
            text.truncate(end);
        }
    }
    let text = fields.to_string();
    if text.len() > ITEM_BYTES_MAX {
        let detail = format!("its fields cannot be sent: they have more than {ITEM_BYTES_MAX} bytes");
        sender.reporter.tell(ReportKind::Refused, detail, Some(fields));
        return false;
    }
    sender.add(&text, count)
}
