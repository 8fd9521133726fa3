//! The services below: Kafka and PostgreSQL die or freeze, and come back.

use std::time::Duration;

use clicktally_chaos_tests::cluster::ClusterOptions;
use clicktally_chaos_tests::eventually::{HANG_MAX, eventually};
use clicktally_chaos_tests::trial::Trial;
use clicktally_proto::clock::{Clock, SystemClock};
use clicktally_proto::text::time::format_time;
use serde_json::json;

const FREEZES: u64 = 2;
/// Long enough for clients to give up their requests, their connections and what they know of the partitions.
const FROZEN: Duration = Duration::from_secs(15);
/// The promise to users. The pauses of the clients decide, not the machine: they are less than half of it.
const RECOVERY_MAX: Duration = Duration::from_secs(30);
/// Like the load's clicks.
const BEHIND_S: u64 = 150;
/// Not one of the load's.
const CAMPAIGN: u64 = 9_001;

async fn until_all_shards_pass(trial: &Trial, offset: u64) {
    eventually("all shards count on", HANG_MAX, async || {
        let view = trial.cluster.client.cluster().await?;
        let slowest = view.shards().values().map(|shard| shard.committed_offset).min().unwrap_or(0);
        anyhow::ensure!(slowest > offset, "one is at {slowest}");
        Ok::<_, anyhow::Error>(slowest)
    })
    .await
    .unwrap();
}

#[tokio::test]
async fn the_count_is_exact_when_kafka_is_killed_and_restarted() {
    let mut trial = Trial::start().await.unwrap();
    let load = trial.start_load(&[]).unwrap();
    until_all_shards_pass(&trial, 0).await;
    trial.services.kafka.kill().await;
    trial.services.kafka.restart().await.unwrap();
    let summary = load.end().await.unwrap();
    trial.settle_and_check(&summary).await.unwrap();
}

/// A client of the log may keep having seen a partition without a leader, and then never reaches it again. The clients
/// of every node and of the load are replaced until one works.
#[tokio::test]
#[ignore = "long"]
async fn every_node_recovers_when_kafka_stood_still() {
    let trial = Trial::start().await.unwrap();
    let terms = json!({
        "campaign_id": CAMPAIGN, "advertiser_id": 1, "name": "spring",
        "cost_per_click": { "amount_micros": 1, "currency": "USD" },
        "budget": { "amount_micros": 5_000_000, "currency": "USD" },
    });
    eventually("a campaign has a budget", HANG_MAX, async || trial.cluster.client.post("/v1/campaigns", &terms).await)
        .await
        .unwrap();
    until_every_node_works(&trial, HANG_MAX).await;
    let load = trial.start_load(&[]).unwrap();
    for _ in 0..FREEZES {
        trial.services.kafka.pause();
        tokio::time::sleep(FROZEN).await;
        trial.services.kafka.resume();
        until_every_node_works(&trial, RECOVERY_MAX).await;
    }
    let summary = load.end().await.unwrap();
    trial.settle_and_check(&summary).await.unwrap();
}

/// Each node reaches every partition of the log: it knows their ends, writes to them, and is sure of what is spent.
async fn until_every_node_works(trial: &Trial, deadline: Duration) {
    // Robots' clicks, which the load's tally does not miss. Their ids are minted, so they reach all partitions.
    let clicked_s = SystemClock.now_ms() / 1_000 - BEHIND_S;
    let click =
        |ad_id| json!({ "ad_id": ad_id, "campaign_id": CAMPAIGN, "timestamp": clicked_s, "user_agent": "a bot" });
    let clicks = json!((1..=200).map(click).collect::<Vec<_>>());
    let due = SystemClock.monotonic() + deadline;
    for node in &trial.cluster.nodes {
        let client = trial.cluster.client.through(vec![node.url.clone()]).impatient();
        eventually(&format!("node {} works", node.id), due.saturating_sub(SystemClock.monotonic()), async || {
            let unsure = client.cluster().await?.shards().values().filter(|shard| shard.lag_records.is_none()).count();
            anyhow::ensure!(unsure == 0, "it cannot tell the lag of {unsure} shards");
            client.post("/v1/clicks", &clicks).await?;
            let answer = client.post("/v1/budget/check", &json!({ "campaign_id": CAMPAIGN })).await?;
            anyhow::ensure!(answer["results"][0]["decision"] == "serve", "{answer}");
            Ok(())
        })
        .await
        .map_err(|error| trial.cluster.with_log_tails(error))
        .unwrap();
    }
}

#[tokio::test]
#[ignore = "long"]
async fn counting_goes_on_without_postgresql_which_catches_up() {
    // Rows then change all the time, so PostgreSQL misses some however short its outage is.
    let mut trial = Trial::start_with(ClusterOptions::every_revision()).await.unwrap();
    let load = trial.start_load(&[]).unwrap();
    until_all_shards_pass(&trial, 0).await;
    trial.services.postgres.kill().await;
    let view = trial.view().await.unwrap();
    let fastest = view.shards().values().map(|shard| shard.committed_offset).max().unwrap();
    // The load goes on, so every shard gets there.
    until_all_shards_pass(&trial, fastest).await;
    trial.services.postgres.restart().await.unwrap();
    let summary = load.end().await.unwrap();
    trial.settle_and_check(&summary).await.unwrap();
}

#[tokio::test]
#[ignore = "long"]
async fn every_price_that_was_in_force_while_postgresql_was_away_reaches_the_batch() {
    let mut trial = Trial::prepare(ClusterOptions::default()).await.unwrap();
    trial.services.postgres.stop().await.unwrap();
    trial.cluster.start().await.unwrap();
    let client = reqwest::Client::new();
    let url = format!("{}/v1/campaigns/9001", trial.cluster.nodes[0].url);
    let change = async |micros: i64, effective_from: Option<String>| {
        let money = |micros: i64| json!({ "amount_micros": micros, "currency": "USD" });
        let terms = json!({
            "advertiser_id": 1, "name": "spring", "cost_per_click": money(micros), "budget": money(5_000_000),
            "effective_from": effective_from,
        });
        client.put(&url).json(&terms).send().await?.error_for_status()
    };
    let set_price = async |micros: i64| {
        eventually("the price is set", HANG_MAX, async || change(micros, None).await).await.unwrap();
    };
    // The cluster has never reached PostgreSQL.
    set_price(6).await;
    set_price(4).await;
    trial.services.postgres.restart().await.unwrap();
    eventually("the writer reports", HANG_MAX, async || {
        anyhow::ensure!(trial.database.groups_exported().await? == 1, "nothing is reported");
        Ok(())
    })
    .await
    .unwrap();
    set_price(5).await;
    trial.services.postgres.pause();
    for micros in [3, 2] {
        set_price(micros).await;
    }
    // The writer dies with its connection; another one takes over.
    trial.services.postgres.resume();
    trial.services.postgres.kill().await;
    set_price(7).await;
    set_price(1).await;
    trial.services.postgres.restart().await.unwrap();
    // A planned price comes into force by itself. An attempt without an answer may have planned it once already.
    let soon = || Some(format_time(SystemClock.now_ms() + 2_000));
    eventually("the price is planned", HANG_MAX, async || change(9, soon()).await).await.unwrap();
    eventually("all prices are in PostgreSQL", HANG_MAX, async || {
        let prices = trial.database.prices(9_001).await?;
        let is_whole = prices.starts_with(&[6, 4, 5, 3, 2, 7, 1, 9]) && prices[7..].iter().all(|micros| *micros == 9);
        anyhow::ensure!(is_whole, "PostgreSQL has {prices:?}");
        Ok(())
    })
    .await
    .unwrap();
}
