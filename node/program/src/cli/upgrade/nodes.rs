//! Asks every member of a cluster over HTTP.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context, ensure};
use futures::future::join_all;
use reqwest::{RequestBuilder, Response};
use serde::Deserialize;
use serde::de::DeserializeOwned;

use crate::cli::answer::accepted;

/// For answers that a node gives at once.
const ANSWER_DEADLINE: Duration = Duration::from_secs(10);
/// The node itself may wait for PostgreSQL.
const BUILD_DEADLINE: Duration = Duration::from_secs(60);

/// Each node's answer, or why there is none.
pub(super) type Answers<T> = BTreeMap<u64, Result<T, String>>;

/// The fields of `GET /v1/cluster` that upgrades need.
#[derive(Debug, Clone, Deserialize)]
pub(super) struct View {
    pub(super) node: u64,
    pub(super) nodes: Vec<Member>,
    pub(super) groups: Vec<Group>,
    pub(super) halted: Vec<Halt>,
}

#[derive(Debug, Clone, Deserialize)]
pub(super) struct Member {
    pub(super) node: u64,
    pub(super) silent_ms: Option<u64>,
    pub(super) command_level: u16,
    pub(super) leaving: bool,
}

#[derive(Debug, Clone, Default, Deserialize)]
pub(super) struct Group {
    pub(super) group: u16,
    pub(super) leader: Option<u64>,
    pub(super) voters: Vec<u64>,
    #[serde(default)]
    pub(super) voters_are_changing: bool,
    pub(super) applied_index: u64,
    pub(super) staleness_ms: Option<u64>,
    pub(super) nodes: Vec<Record>,
    pub(super) shards: Vec<Shard>,
}

#[derive(Debug, Clone, Deserialize)]
pub(super) struct Record {
    pub(super) node: u64,
    pub(super) http_address: String,
    pub(super) can_aggregate: bool,
}

#[derive(Debug, Clone, Deserialize)]
pub(super) struct Shard {
    pub(super) owner: Option<u64>,
    pub(super) epoch: u64,
    pub(super) outcomes: BTreeMap<String, u64>,
}

#[derive(Debug, Clone, Deserialize)]
pub(super) struct Halt {
    pub(super) part: String,
    pub(super) reason: String,
}

/// `GET /v1/cluster/upgrade`.
#[derive(Debug, Clone, Deserialize)]
pub(super) struct Build {
    pub(super) supported_level: u16,
    pub(super) announced_level: u16,
    pub(super) newest_migration: i64,
    pub(super) unfinalized_migrations: Option<Vec<i64>>,
}

impl Build {
    pub(super) fn awaits_finalize(&self) -> bool {
        self.announced_level < self.supported_level || self.unfinalized_migrations.iter().flatten().next().is_some()
    }
}

#[derive(Debug, Clone)]
pub(super) struct Nodes {
    client: reqwest::Client,
    urls: BTreeMap<u64, String>,
}

impl Nodes {
    /// The members that the node at `url` knows. They use TLS if it does.
    pub(super) async fn discover(client: &reqwest::Client, url: &str) -> anyhow::Result<Nodes> {
        let asked = client.get(format!("{}/v1/cluster", url.trim_end_matches('/'))).timeout(ANSWER_DEADLINE);
        let view: View = json(asked.send().await.context(
            "no answer; check the URL, and that a node is running there; an admin port needs --client-certificate",
        )?)
        .await?;
        let scheme = url.split_once("://").map_or("http", |(scheme, _)| scheme);
        let records = view.groups.iter().flat_map(|group| &group.nodes);
        let urls = records.map(|record| (record.node, format!("{scheme}://{}", record.http_address))).collect();
        Ok(Nodes { client: client.clone(), urls })
    }

    pub(super) fn contains(&self, node: u64) -> bool {
        self.urls.contains_key(&node)
    }

    pub(super) fn count(&self) -> usize {
        self.urls.len()
    }

    pub(super) fn only(&self, is_wanted: impl Fn(u64) -> bool) -> Nodes {
        let mut some = self.clone();
        some.urls.retain(|node, _| is_wanted(*node));
        some
    }

    pub(super) async fn views(&self) -> Answers<View> {
        let mut views = self.get::<View>("/v1/cluster", ANSWER_DEADLINE).await;
        for (node, view) in &mut views {
            if let Some(other) = view.as_ref().ok().map(|view| view.node).filter(|other| other != node) {
                *view = Err(format!("node {other} answers at its address; correct [node] http_advertise"));
            }
        }
        views
    }

    pub(super) async fn builds(&self) -> Answers<Build> {
        self.get("/v1/cluster/upgrade", BUILD_DEADLINE).await
    }

    pub(super) async fn metrics(&self) -> Answers<String> {
        let read = async |response: Response| anyhow::Ok(accepted(response).await?.text().await?);
        self.ask(|url| self.client.get(format!("{url}/metrics")).timeout(ANSWER_DEADLINE), read).await
    }

    pub(super) async fn get<T: DeserializeOwned>(&self, path: &str, deadline: Duration) -> Answers<T> {
        self.ask(|url| self.client.get(format!("{url}{path}")).timeout(deadline), json::<T>).await
    }

    /// Asks one node after the other, so that the last one sees what all others have done.
    pub(super) async fn post_in_turn(&self, path: &str) -> anyhow::Result<()> {
        ensure!(!self.urls.is_empty(), "the cluster has no members yet");
        for (node, url) in &self.urls {
            let posted = async { accepted(self.client.post(format!("{url}{path}")).send().await?).await };
            posted.await.with_context(|| format!("node {node}"))?;
        }
        Ok(())
    }

    async fn ask<T>(
        &self,
        request: impl Fn(&str) -> RequestBuilder,
        read: impl AsyncFn(Response) -> anyhow::Result<T>,
    ) -> Answers<T> {
        let answers = self.urls.iter().map(|(node, url)| {
            let (node, sent, read) = (*node, request(url).send(), &read);
            async move {
                let answer = match sent.await {
                    Ok(response) => read(response).await,
                    Err(error) => Err(error.into()),
                };
                (node, answer.map_err(|error| format!("{error:#}")))
            }
        });
        join_all(answers).await.into_iter().collect()
    }
}

async fn json<T: DeserializeOwned>(response: Response) -> anyhow::Result<T> {
    Ok(accepted(response).await?.json().await?)
}

/// The nodes that have answered.
pub(super) fn answered<T>(answers: &Answers<T>) -> impl Iterator<Item = (u64, &T)> {
    answers.iter().filter_map(|(node, answer)| Some((*node, answer.as_ref().ok()?)))
}
