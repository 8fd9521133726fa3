//! What tests and the demo ask a cluster over HTTP, of whichever node answers.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context, bail};
use clicktally_proto::checkpoint::OutcomeCounts;
use reqwest::header::{AUTHORIZATION, HeaderMap, HeaderValue};
use reqwest::{Method, StatusCode};
use serde::Deserialize;
use serde_json::Value;

use crate::eventually::HANG_MAX;

/// Bounds a hang, and is no verdict on speed. A caller that waits until [`HANG_MAX`] can still ask three times.
const REQUEST_DEADLINE: Duration = Duration::from_secs(HANG_MAX.as_secs() / 3);
/// A frozen node accepts a request and never answers, so an impatient client asks the next node after this time.
const IMPATIENT_DEADLINE: Duration = Duration::from_secs(5);

#[derive(Debug, Clone)]
pub struct ClusterClient {
    client: reqwest::Client,
    deadline: Duration,
    pub urls: Vec<String>,
}

/// `GET /v1/cluster`, as far as it is looked at here.
#[derive(Debug, Clone, Deserialize)]
pub struct ClusterView {
    #[serde(default)]
    pub nodes: Vec<MemberView>,
    pub groups: Vec<GroupView>,
}

/// A node over all groups.
#[derive(Debug, Clone, Deserialize)]
pub struct MemberView {
    pub node: u64,
    pub draining: bool,
    pub safe_to_stop: bool,
    pub groups_led: usize,
    pub shards: usize,
}

#[derive(Debug, Clone, Deserialize)]
pub struct GroupView {
    pub leader: Option<u64>,
    #[serde(default)]
    pub voters: Vec<u64>,
    #[serde(default)]
    pub term: u64,
    /// The end of the answering node's log, as in the API.
    #[serde(default)]
    pub last_log: Option<u64>,
    #[serde(default)]
    pub applied: Option<u64>,
    #[serde(default)]
    pub snapshot: Option<u64>,
    #[serde(default)]
    pub purged: Option<u64>,
    /// Newest change of a fired window, and up to where such changes are in `window_counts`.
    #[serde(default)]
    pub newest_revision: u64,
    #[serde(default)]
    pub published_revision: u64,
    /// What its replica takes in memory, by the law that its budget is kept by.
    #[serde(default)]
    pub state_bytes: u64,
    #[serde(default)]
    pub cells: u64,
    /// The topics that operators have adopted after the first one.
    #[serde(default)]
    pub adopted_logs: Vec<Value>,
    pub shards: Vec<ShardView>,
}

#[derive(Debug, Clone, Deserialize)]
pub struct ShardView {
    pub shard: u16,
    pub owner: Option<u64>,
    #[serde(default)]
    pub heir: Option<u64>,
    pub epoch: u64,
    pub committed_offset: u64,
    #[serde(default)]
    pub lag_records: Option<u64>,
    /// As in the API.
    #[serde(default)]
    pub watermark: String,
    pub outcomes: OutcomesView,
}

/// What became of every click a shard read.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Deserialize)]
pub struct OutcomesView {
    pub read: u64,
    pub counted: u64,
    pub duplicate: u64,
    pub late: u64,
    pub invalid: u64,
    pub quarantined: u64,
    pub misrouted: u64,
}

/// The same counts as a replica holds them, for checks that read replicas instead of HTTP.
impl From<&OutcomeCounts> for OutcomesView {
    fn from(outcomes: &OutcomeCounts) -> OutcomesView {
        let &OutcomeCounts { read, counted, duplicate, late, invalid, quarantined, misrouted } = outcomes;
        OutcomesView { read, counted, duplicate, late, invalid, quarantined, misrouted }
    }
}

impl ClusterView {
    pub fn shards(&self) -> BTreeMap<u16, ShardView> {
        self.groups.iter().flat_map(|group| &group.shards).map(|shard| (shard.shard, shard.clone())).collect()
    }

    /// The leader of the first group.
    pub fn leader(&self) -> Option<u64> {
        self.groups.first()?.leader
    }

    pub fn node(&self, id: u64) -> Option<&MemberView> {
        self.nodes.iter().find(|member| member.node == id)
    }

    pub fn owned_by(&self, node: u64) -> usize {
        self.shards().values().filter(|shard| shard.owner == Some(node)).count()
    }
}

impl ClusterClient {
    pub fn new(urls: Vec<String>) -> anyhow::Result<ClusterClient> {
        Ok(ClusterClient { client: reqwest::Client::builder().build()?, deadline: REQUEST_DEADLINE, urls })
    }

    /// For a cluster whose nodes may freeze. A busy node can miss the short deadline too, so the caller must ask again.
    pub fn impatient(&self) -> ClusterClient {
        ClusterClient { deadline: IMPATIENT_DEADLINE, ..self.clone() }
    }

    /// The same cluster, asked with a key of its access file.
    pub fn with_key(&self, key: &str) -> anyhow::Result<ClusterClient> {
        let headers = HeaderMap::from_iter([(AUTHORIZATION, HeaderValue::from_str(&format!("Bearer {key}"))?)]);
        Ok(ClusterClient { client: reqwest::Client::builder().default_headers(headers).build()?, ..self.clone() })
    }

    /// The same cluster, asked through these nodes only.
    pub fn through(&self, urls: Vec<String>) -> ClusterClient {
        ClusterClient { urls, ..self.clone() }
    }

    pub async fn cluster(&self) -> anyhow::Result<ClusterView> {
        Ok(serde_json::from_value(self.get("/v1/cluster").await?)?)
    }

    /// What exactly this node says.
    pub async fn cluster_as_seen_by(&self, url: &str) -> anyhow::Result<ClusterView> {
        Ok(serde_json::from_value(self.get_from(url, "/v1/cluster").await?)?)
    }

    /// Asks one node after the other until one answers with success.
    pub async fn get(&self, path: &str) -> anyhow::Result<Value> {
        let mut failure = String::from("no node given");
        for url in &self.urls {
            match self.get_from(url, path).await {
                Ok(value) => return Ok(value),
                Err(error) => failure = format!("{error:#}"),
            }
        }
        bail!("no node answers {path}: {failure}")
    }

    /// Asks exactly this node.
    pub async fn get_from(&self, url: &str, path: &str) -> anyhow::Result<Value> {
        let response = self.request(Method::GET, url, path).send().await.with_context(|| format!("GET {url}{path}"))?;
        read(response).await
    }

    /// What the first node answers, in whatever form.
    pub async fn get_form(&self, path: &str) -> anyhow::Result<reqwest::Response> {
        let url = self.urls.first().context("no node given")?;
        Ok(self.request(Method::GET, url, path).send().await?)
    }

    /// Asks one node after the other until one answers with success. Only for requests that may be repeated.
    pub async fn post(&self, path: &str, body: &Value) -> anyhow::Result<Value> {
        self.post_with_key(path, body, None).await
    }

    /// The same with an `Idempotency-Key`.
    pub async fn post_with_key(&self, path: &str, body: &Value, key: Option<&str>) -> anyhow::Result<Value> {
        self.send(Method::POST, path, body, key).await
    }

    /// Asks one node after the other until one answers with success.
    pub async fn put(&self, path: &str, body: &Value) -> anyhow::Result<Value> {
        self.send(Method::PUT, path, body, None).await
    }

    async fn send(&self, method: Method, path: &str, body: &Value, key: Option<&str>) -> anyhow::Result<Value> {
        let mut failure = String::from("no node given");
        for url in &self.urls {
            let request = self.request(method.clone(), url, path).json(body);
            let response =
                key.into_iter().fold(request, |request, key| request.header("Idempotency-Key", key)).send().await;
            let answer = match response {
                Ok(response) => read(response).await,
                Err(error) => Err(error.into()),
            };
            match answer {
                Ok(value) => return Ok(value),
                Err(error) => failure = format!("{error:#}"),
            }
        }
        bail!("no node takes {path}: {failure}")
    }

    /// True of a node that says it is ready to serve.
    pub async fn is_ready(&self, url: &str) -> bool {
        let response = self.request(Method::GET, url, "/readyz").send().await;
        response.is_ok_and(|response| response.status().is_success())
    }

    fn request(&self, method: Method, url: &str, path: &str) -> reqwest::RequestBuilder {
        self.client.request(method, format!("{url}{path}")).timeout(self.deadline)
    }
}

async fn read(response: reqwest::Response) -> anyhow::Result<Value> {
    let status = response.status();
    let text = response.text().await?;
    if !status.is_success() {
        bail!("{status}: {text}");
    }
    if status == StatusCode::NO_CONTENT {
        return Ok(Value::Null);
    }
    serde_json::from_str(&text).with_context(|| format!("not JSON: {text}"))
}
