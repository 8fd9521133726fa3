//! Adds up an ad server's impressions in memory, and sends them as batches.

use std::collections::{BTreeMap, VecDeque};
use std::hash::{BuildHasher, RandomState};
use std::sync::{Arc, Weak};
use std::time::Duration;

use clicktally_proto::click::publisher::{is_publisher, shortened};
use clicktally_proto::clock::{Clock, SystemClock};
use clicktally_proto::identity::id_text::{IdTextError, id_of};
use clicktally_proto::limits::{IMPRESSION_ITEMS_MAX, IMPRESSIONS_MAX};
use reqwest::StatusCode;
use reqwest::header::RETRY_AFTER;
use serde::{Deserialize, Serialize};
use thiserror::Error;

use crate::client::ClientError;

const INTERVAL: Duration = Duration::from_secs(15);
/// A node waits five seconds for its archive.
const DEADLINE: Duration = Duration::from_secs(15);
/// They take about 200 MB. The batches that wait have at most as many again.
const SUMS_MAX: usize = 1_000_000;
/// A request may have 1 MiB.
const BATCH_BYTES_MAX: usize = 1_000_000;
/// The JSON of an item without its three texts.
const ITEM_BYTES: usize = 96;
const HOUR_S: u64 = 3_600;

/// What was shown, and where.
#[derive(Debug, Clone, Copy, Default)]
pub struct Impression<'a> {
    /// `None`: the campaign that the catalogue has for the ad.
    pub campaign_id: Option<&'a str>,
    pub ad_id: &'a str,
    pub publisher: Option<&'a str>,
}

#[derive(Debug, Error)]
#[non_exhaustive]
pub enum ImpressionError {
    #[error("the impression is not counted: its {0} {1}")]
    Invalid(&'static str, IdTextError),
    #[error("the impression is not counted: {SUMS_MAX} sums wait for a node, or one sum is above {IMPRESSIONS_MAX}")]
    Full,
    /// The counts are kept, and sent again.
    #[error("no node has taken the impressions yet: {0}")]
    Unsent(String),
    /// The counts are dropped, because sending them again cannot succeed.
    #[error("{impressions} impressions were refused, such as those of the ad {ad_id}: {detail}")]
    Refused { impressions: u64, ad_id: String, detail: String },
}

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
struct Key {
    ad_id: String,
    campaign_id: Option<String>,
    publisher: Option<String>,
    timestamp: u64,
}

#[derive(Debug, Serialize)]
struct Item {
    #[serde(flatten)]
    key: Key,
    count: u64,
}

#[derive(Debug, Serialize)]
struct Batch {
    batch_id: String,
    items: Vec<Item>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Answer {
    detail: String,
    errors: Vec<RefusedItem>,
}

#[derive(Deserialize)]
struct RefusedItem {
    index: usize,
    detail: String,
}

#[derive(Default)]
struct Outbox {
    /// A batch keeps its id and its counts until a node has taken it, so a retry counts once.
    batches: VecDeque<Batch>,
    /// The node that is asked first.
    node: usize,
}

struct Shared {
    http: reqwest::Client,
    urls: Vec<String>,
    key: Option<String>,
    sums: parking_lot::Mutex<BTreeMap<Key, u64>>,
    outbox: tokio::sync::Mutex<Outbox>,
}

/// Sends its counts every 15 seconds. Call [`ImpressionClient::flush`] before the program ends, because the counts that
/// are not sent yet are only in memory. Cheap to clone; all clones share their counts.
///
/// ```no_run
/// # async fn show_an_ad() -> Result<(), Box<dyn std::error::Error>> {
/// use clicktally_client::{Impression, ImpressionClient};
///
/// let client = ImpressionClient::new(["http://ads-1:8080"], Some("KEY"), |error| eprintln!("{error}"))?;
/// client.add(Impression { ad_id: "banner-1", publisher: Some("news.example"), ..Default::default() }, 1)?;
/// client.flush().await?;
/// # Ok(())
/// # }
/// ```
#[derive(Clone)]
pub struct ImpressionClient(Arc<Shared>);

impl ImpressionClient {
    /// `urls`: the base URLs of nodes with the role `capture`. `key`: as for clicks. `on_error` learns what goes wrong
    /// when the client sends by itself.
    ///
    /// # Errors
    /// There is no URL, or no HTTP client.
    ///
    /// # Panics
    /// Panics outside a tokio runtime.
    pub fn new(
        urls: impl IntoIterator<Item = impl Into<String>>,
        key: Option<&str>,
        on_error: impl Fn(ImpressionError) + Send + 'static,
    ) -> Result<ImpressionClient, ClientError> {
        let urls =
            Vec::from_iter(urls.into_iter().map(|url| format!("{}/v1/impressions", url.into().trim_end_matches('/'))));
        if urls.is_empty() {
            return Err(ClientError::NoNode);
        }
        let http = reqwest::Client::builder().no_proxy().timeout(DEADLINE).build()?;
        let key = key.map(|key| key.trim().to_owned());
        let shared = Arc::new(Shared { http, urls, key, sums: Default::default(), outbox: Default::default() });
        tokio::spawn(keep_sending(Arc::downgrade(&shared), on_error));
        Ok(ImpressionClient(shared))
    }

    /// Counts so many impressions in the present hour. It never waits for a node. A publisher of more than 2,048 bytes, or
    /// with a control character, counts as none.
    ///
    /// # Errors
    /// `Invalid`; `Full`.
    pub fn add(&self, impression: Impression<'_>, count: u64) -> Result<(), ImpressionError> {
        let Impression { campaign_id, ad_id, publisher } = impression;
        let publisher =
            publisher.filter(|name| !name.is_empty() && is_publisher(name)).map(|name| shortened(name.into()));
        let publisher = publisher.as_deref();
        // A shortened publisher has the same limits as an id.
        for (field, text) in [("campaign_id", campaign_id), ("ad_id", Some(ad_id)), ("publisher", publisher)] {
            text.map(id_of).transpose().map_err(|error| ImpressionError::Invalid(field, error))?;
        }
        let [campaign_id, publisher] = [campaign_id, publisher].map(|text| text.map(str::to_owned));
        let timestamp = SystemClock.now_ms() / 1_000 / HOUR_S * HOUR_S;
        let key = Key { ad_id: ad_id.to_owned(), campaign_id, publisher, timestamp };
        let mut sums = self.0.sums.lock();
        if sums.len() >= SUMS_MAX && !sums.contains_key(&key) {
            return Err(ImpressionError::Full);
        }
        let sum = sums.entry(key).or_default();
        *sum = sum.checked_add(count).filter(|sum| *sum <= IMPRESSIONS_MAX).ok_or(ImpressionError::Full)?;
        Ok(())
    }

    /// Sends all that was counted before the call. Each batch is offered to each node once.
    ///
    /// # Errors
    /// `Unsent`; `Refused`, after the other counts were sent.
    pub async fn flush(&self) -> Result<(), ImpressionError> {
        let mut outbox = self.0.outbox.lock().await;
        let mut refused = None;
        let mut sent = self.0.send_all(&mut outbox, &mut refused).await;
        if sent.is_ok() {
            let sums = std::mem::take(&mut *self.0.sums.lock());
            outbox.batches = batches_of(sums);
            sent = self.0.send_all(&mut outbox, &mut refused).await;
        }
        // Unsent counts are reported again by the next call, and refused ones are not.
        refused.map_or(sent.map_err(ImpressionError::Unsent), Err)
    }
}

async fn keep_sending(shared: Weak<Shared>, on_error: impl Fn(ImpressionError)) {
    loop {
        tokio::time::sleep(INTERVAL).await;
        let Some(client) = shared.upgrade().map(ImpressionClient) else { return };
        if let Err(error) = client.flush().await {
            on_error(error);
        }
    }
}

fn batches_of(sums: BTreeMap<Key, u64>) -> VecDeque<Batch> {
    let (mut batches, mut bytes) = (VecDeque::<Batch>::new(), 0);
    for (key, count) in sums {
        let texts = [Some(&key.ad_id), key.campaign_id.as_ref(), key.publisher.as_ref()];
        // JSON escapes quotes and backslashes.
        let own_bytes = ITEM_BYTES + texts.into_iter().flatten().map(|text| 2 * text.len()).sum::<usize>();
        bytes += own_bytes;
        match batches.back_mut().filter(|last| last.items.len() < IMPRESSION_ITEMS_MAX && bytes <= BATCH_BYTES_MAX) {
            Some(last) => last.items.push(Item { key, count }),
            None => {
                batches.push_back(Batch { batch_id: draw_id(), items: vec![Item { key, count }] });
                bytes = own_bytes;
            }
        }
    }
    batches
}

#[allow(clippy::disallowed_methods)] // Two ad servers with one key must not draw the same id.
pub(crate) fn draw_id() -> String {
    let random = RandomState::new();
    format!("{}-{:016x}{:016x}", SystemClock.now_ms(), random.hash_one(0), random.hash_one(1))
}

impl Shared {
    async fn send_all(&self, outbox: &mut Outbox, refused: &mut Option<ImpressionError>) -> Result<(), String> {
        let mut failures = 0;
        while let Some(batch) = outbox.batches.front() {
            match self.send(&self.urls[outbox.node], batch).await {
                Ok(errors) => {
                    for (item, detail) in
                        errors.into_iter().filter_map(|error| Some((batch.items.get(error.index)?, error.detail)))
                    {
                        let first =
                            || ImpressionError::Refused { impressions: 0, ad_id: item.key.ad_id.clone(), detail };
                        if let ImpressionError::Refused { impressions, .. } = refused.get_or_insert_with(first) {
                            *impressions += item.count;
                        }
                    }
                    outbox.batches.pop_front();
                    failures = 0;
                }
                Err(reason) => {
                    (outbox.node, failures) = ((outbox.node + 1) % self.urls.len(), failures + 1);
                    if failures == self.urls.len() {
                        return Err(reason);
                    }
                }
            }
        }
        Ok(())
    }

    /// Returns the items that are refused for good. The error says why the batch must be sent again.
    async fn send(&self, url: &str, batch: &Batch) -> Result<Vec<RefusedItem>, String> {
        let post = async || {
            let mut request = self.http.post(url).json(batch);
            if let Some(key) = &self.key {
                request = request.bearer_auth(key);
            }
            request.send().await.map_err(|error| format!("the node did not answer: {error}"))
        };
        let mut response = post().await?;
        // Without a key, the previous batch may have used up this address's rate for some seconds.
        if response.status() == StatusCode::TOO_MANY_REQUESTS {
            let wait_s = response.headers().get(RETRY_AFTER).and_then(|wait| wait.to_str().ok()?.parse().ok());
            tokio::time::sleep(Duration::from_secs(wait_s.unwrap_or(1)).min(DEADLINE)).await;
            response = post().await?;
        }
        let status = response.status();
        let Answer { detail, errors } = response.json().await.unwrap_or_default();
        match status {
            StatusCode::ACCEPTED => Ok(errors),
            StatusCode::BAD_REQUEST if errors.len() == batch.items.len() => Ok(errors),
            // Its id is unique. So a node has taken the batch before, and has accepted other items than this node would.
            StatusCode::CONFLICT if !detail.is_empty() => {
                let detail =
                    "a node has taken the batch before, but its answer was lost, and may have refused items".to_owned();
                Ok(vec![RefusedItem { index: 0, detail }])
            }
            _ => Err(format!("the node answered {status}: {detail}")),
        }
    }
}
