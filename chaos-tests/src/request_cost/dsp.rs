//! The feed for DSPs beside budget checks of the same campaigns, while those campaigns get clicks.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::Context;
use clicktally_proto::clock::{Clock, SystemClock};
use serde_json::{Value, json};

use super::load::{Questions, http_post};
use super::measure::{CostOptions, CpuTime, Pace};
use super::report::Cost;
use crate::cluster::Cluster;
use crate::cluster_client::ClusterClient;
use crate::eventually::{HANG_MAX, eventually};

/// Each pair is a budget check and the feed, with the ids of a request and the divisor of the rate.
const PAIRS: [(&str, &str, u32, u32); 2] =
    [("check_single", "dsp_single", 1, 1), ("check_batch64", "dsp_batch64", 64, 10)];
/// 500 clicks a second, so that every checkpoint changes the current minute.
const BATCH_CLICKS: u64 = 100;
const BATCH_EVERY: Duration = Duration::from_millis(200);
/// Different questions of each form.
const TEXTS: u64 = 500;

/// The campaigns are 1 to `campaigns`. `address` and `cpu` are those of the node that is measured.
pub(super) async fn feed_costs(
    options: &CostOptions,
    cluster: &Cluster,
    campaigns: u64,
    address: SocketAddr,
    cpu: CpuTime<'_>,
) -> anyhow::Result<Vec<Cost>> {
    let other_node = cluster.client.urls.last().context("there is no node")?;
    let client = cluster.client.through(vec![other_node.clone()]);
    // As far back as a sender without a token may date its clicks.
    for minutes_ago in 1..=4 {
        for first in (0..campaigns).step_by(BATCH_CLICKS as usize) {
            let send = async || send_clicks(&client, first, campaigns, minutes_ago).await;
            eventually("older clicks are accepted", HANG_MAX, send).await?;
        }
    }
    let clicks = tokio::spawn(keep_clicking(client, campaigns));
    let mut costs = Vec::new();
    for (check, feed, ids, divisor) in PAIRS {
        for (form, path) in [(check, "/v1/budget/check"), (feed, "/v1/dsp/signals")] {
            let questions = Questions::by_http(address, ids, questions(path, ids.into(), campaigns));
            costs.push(options.measure(form, &questions, Pace::PerSecond(options.rate / divisor), cpu)?);
        }
    }
    clicks.abort();
    // It ends by itself only with an error.
    clicks.await.unwrap_or(Ok(()))?;
    Ok(costs)
}

async fn keep_clicking(client: ClusterClient, campaigns: u64) -> anyhow::Result<()> {
    let mut first = 0;
    loop {
        send_clicks(&client, first, campaigns, 0).await?;
        first += BATCH_CLICKS;
        tokio::time::sleep(BATCH_EVERY).await;
    }
}

async fn send_clicks(client: &ClusterClient, first: u64, campaigns: u64, minutes_ago: u64) -> anyhow::Result<()> {
    let timestamp = SystemClock.now_ms() / 1_000 - 60 * minutes_ago;
    let click = |number: u64| {
        let (event_id, id) = (format!("{minutes_ago}-{number}"), 1 + number % campaigns);
        json!({"event_id": event_id, "timestamp": timestamp, "campaign_id": id, "ad_id": id, "user_id": event_id})
    };
    let clicks: Value = (first..first + BATCH_CLICKS).map(click).collect();
    client.post("/v1/clicks", &clicks).await.map(drop)
}

fn questions(path: &str, ids: u64, campaigns: u64) -> Vec<Vec<u8>> {
    let question = |question: u64| {
        let asked: Vec<String> = (0..ids).map(|place| (1 + (question * ids + place) % campaigns).to_string()).collect();
        http_post(path, ("Content-Type", "application/json"), json!({"campaign_ids": asked}).to_string().as_bytes())
    };
    (0..TEXTS).map(question).collect()
}

/// One line for each pair: what the feed takes, as a multiple of what a budget check takes.
pub fn feed_ratios(costs: &[Cost]) -> String {
    let of = |form: &str| costs.iter().find(|cost| cost.form == form);
    let lines = PAIRS.into_iter().filter_map(|(check, feed, ..)| {
        let (check, feed) = (of(check)?, of(feed)?);
        let (cpu, p99) = (feed.cpu_s_per_million / check.cpu_s_per_million, feed.p99_us as f64 / check.p99_us as f64);
        Some(format!("{}: {cpu:.2} times the CPU and {p99:.2} times the p99 of {}\n", feed.form, check.form))
    });
    lines.collect()
}
