//! `ack=fast` while the log is away, with a node that is killed twice and a disk that runs full.
//!
//! The outage lasts for 15 seconds' worth of clicks. `CLICKTALLY_OUTAGE_S=120` makes it two minutes' worth.

use std::time::Duration;

use clicktally_chaos_tests::cluster::ClusterOptions;
use clicktally_chaos_tests::cluster_client::ClusterClient;
use clicktally_chaos_tests::eventually::{HANG_MAX, eventually, eventually_by_progress};
use clicktally_chaos_tests::trial::Trial;
use clicktally_proto::clock::{Clock, SystemClock};
use serde_json::{Value, json};
use tokio::sync::watch;

use crate::small_disk::SmallDisk;

const CLICKS_PER_REQUEST: u64 = 250;
const REQUESTS_PER_S: u64 = 20;

/// Sends 5,000 clicks a second, each request until it is acknowledged, and never again. Each has an ad of its own.
async fn send(client: ClusterClient, requests: u64, acknowledged: watch::Sender<u64>) {
    let mut pace = tokio::time::interval(Duration::from_millis(1_000 / REQUESTS_PER_S));
    for ad in 1..=requests {
        pace.tick().await;
        let now_s = SystemClock.now_ms() / 1_000;
        let click =
            |number| json!({"event_id": format!("{ad}/{number}"), "timestamp": now_s, "campaign_id": 1, "ad_id": ad});
        let clicks: Value = (0..CLICKS_PER_REQUEST).map(click).collect();
        let post = async || client.post("/v1/clicks?ack=fast", &clicks).await;
        let answer = eventually("the clicks are acknowledged", HANG_MAX, post).await.unwrap();
        assert!(answer["ack"] == "fast" && answer["accepted"] == CLICKS_PER_REQUEST, "{answer}");
        acknowledged.send_replace(ad);
    }
}

#[tokio::test]
#[ignore = "long"]
async fn every_click_that_was_acknowledged_without_the_log_is_counted_once() {
    count_through_an_outage(None).await;
}

#[tokio::test]
#[ignore = "needs the right to mount a tmpfs"]
async fn every_acknowledged_click_is_counted_once_although_the_spool_runs_full_needing_tmpfs() {
    count_through_an_outage(Some("128k")).await;
}

async fn count_through_an_outage(disk_size: Option<&str>) {
    let outage_s: u64 = std::env::var("CLICKTALLY_OUTAGE_S").map_or(15, |seconds| seconds.parse().unwrap());
    let requests = outage_s * REQUESTS_PER_S;
    let mut trial = Trial::prepare(ClusterOptions::default()).await.unwrap();
    let folder = trial.folder().join("spools");
    std::fs::create_dir(&folder).unwrap();
    let disk = disk_size.map(|size| SmallDisk::mount(&folder, size));
    let environment = [("CLICKTALLY_CAPTURE__SPOOL_DIR", folder.to_str().unwrap())];
    trial.cluster.start_nodes(&environment).await.unwrap();
    trial.cluster.wait_ready().await.unwrap();
    let (client, node) = (trial.cluster.client.clone(), &mut trial.cluster.nodes[0]);
    trial.services.kafka.kill().await;

    let first_minute_s = SystemClock.now_ms() / 60_000 * 60;
    let (told, mut acknowledged) = watch::channel(0);
    let sender = send(client.through(vec![node.url.clone()]), requests, told);
    let faults = async {
        if let Some(disk) = &disk {
            node.until_logged("No space left").await.unwrap();
            disk.resize("256m");
        }
        for third in 1..=2 {
            acknowledged.wait_for(|sent| *sent >= requests * third / 3).await.unwrap();
            node.kill().await;
            node.start(&environment).await.unwrap();
        }
    };
    tokio::join!(sender, faults);

    trial.services.kafka.restart().await.unwrap();
    let clicks = requests * CLICKS_PER_REQUEST;
    eventually_by_progress("the spool is empty, and all of it is counted", async || {
        let files = std::fs::read_dir(folder.join("spool-1"))?.count();
        let shards = client.cluster().await?.shards();
        let counted: u64 = shards.values().map(|shard| shard.outcomes.counted).sum();
        let is_read = shards.values().all(|shard| shard.lag_records == Some(0));
        anyhow::ensure!(files == 0 && is_read && counted == clicks, "{files} files wait; {counted} of {clicks} clicks");
        Ok(())
    })
    .await
    .unwrap();
    for ad in 1..=requests {
        let path = format!("/v1/ads/{ad}/aggregated_count?from={first_minute_s}&to={}", first_minute_s + 3_600);
        let count = eventually("a node answers", HANG_MAX, async || client.get(&path).await).await.unwrap();
        assert_eq!(count["click_count"], CLICKS_PER_REQUEST, "{count}");
    }
    trial.check_archive().await.unwrap();
}
