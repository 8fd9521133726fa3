//! The nodes that answer: one is asked, and another one beside it if the first is slow.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use clicktally_budget::compact::{COMPACT_TYPE, CompactAnswer, CompactQuestion};
use clicktally_proto::identity::ids::CampaignId;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use prost::Message;
use reqwest::header::{AUTHORIZATION, CONTENT_TYPE, HeaderValue};
use tokio::time::timeout;

/// A node in reach answers within this part of the deadline.
const HEDGE_PART: u32 = 10;

#[derive(Debug)]
pub(crate) struct Nodes {
    http: reqwest::Client,
    urls: Vec<String>,
    pub(crate) deadline: Duration,
    /// Where the next question goes first.
    preferred: AtomicUsize,
}

impl Nodes {
    /// `key`: goes with every question.
    pub(crate) fn new(urls: Vec<String>, key: Option<HeaderValue>, deadline: Duration) -> reqwest::Result<Nodes> {
        let http = reqwest::Client::builder().no_proxy().tcp_nodelay(true).timeout(deadline);
        let http = http.default_headers(key.map(|key| (AUTHORIZATION, key)).into_iter().collect()).build()?;
        Ok(Nodes { http, urls, deadline, preferred: AtomicUsize::new(0) })
    }

    /// The first answer of any node. `None` if no node has one.
    pub(crate) async fn ask(&self, campaigns: &[CampaignId]) -> Option<CompactAnswer> {
        let question = Bytes::from(CompactQuestion { campaign_ids: campaigns.to_vec() }.encode_to_vec());
        let first = self.preferred.load(Ordering::Relaxed);
        let mut asked = FuturesUnordered::new();
        for turn in 0..self.urls.len() {
            asked.push(self.ask_one((first + turn) % self.urls.len(), question.clone()));
            let is_last = turn + 1 == self.urls.len();
            let patience = if is_last { self.deadline } else { self.deadline / HEDGE_PART };
            let answered = async {
                while let Some(answer) = asked.next().await {
                    if answer.is_some() {
                        return answer;
                    }
                }
                None
            };
            if let Ok(Some((node, answer))) = timeout(patience, answered).await {
                // A node that allows nothing may be cut off from the others.
                let is_closed = answer.serve_permille.iter().all(|permille| *permille == 0);
                self.preferred.store((node + usize::from(is_closed)) % self.urls.len(), Ordering::Relaxed);
                return Some(answer);
            }
        }
        None
    }

    async fn ask_one(&self, node: usize, question: Bytes) -> Option<(usize, CompactAnswer)> {
        let url = format!("{}/v1/budget/check", self.urls[node]);
        let request = self.http.post(url).header(CONTENT_TYPE, COMPACT_TYPE).body(question);
        let response = request.send().await.ok()?.error_for_status().ok()?;
        let answer = CompactAnswer::decode(response.bytes().await.ok()?).ok()?;
        Some((node, answer))
    }
}
