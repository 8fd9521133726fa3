//! A million impressions a second over 100,000 ads, as an ad server that reports each ad every ten seconds.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::Context;
use clicktally_database::Database;
use clicktally_database::reports::impressions::has_unsummed_batches;
use clicktally_proto::clock::{Clock, SystemClock};
use clicktally_runtime::cpu_time;
use serde_json::json;

use super::load::{Questions, http_post};
use crate::eventually::{HANG_MAX, eventually};

pub(super) const BATCHES_PER_S: u32 = 1;
const ADS: u32 = 100_000;
const ITEMS: u32 = 10_000;
const COUNT: u32 = 100;

pub(super) fn batches(address: SocketAddr, batches: u32) -> Questions {
    let now_s = SystemClock.now_ms() / 1_000;
    let item = |ad: u32| {
        let (campaign, ad) = (format!("campaign_{}", ad % 10_000), format!("ad_{ad}"));
        json!({"campaign_id": campaign, "ad_id": ad, "timestamp": now_s, "count": COUNT})
    };
    let request = |batch: u32| {
        let items = Vec::from_iter((0..ITEMS).map(|index| item((batch * ITEMS + index) % ADS)));
        let body = json!({"batch_id": batch, "items": items}).to_string();
        http_post("/v1/impressions", ("Content-Type", "application/json"), body.as_bytes())
    };
    Questions { connections: 4, ..Questions::by_http(address, ITEMS * COUNT, (0..batches).map(request).collect()) }
}

/// Blocks until reports show every batch that was accepted.
pub(super) fn until_summed(postgres_url: &str) -> anyhow::Result<()> {
    let summed = async {
        let database = Database::connect(postgres_url).await?;
        eventually("the impressions are summed", HANG_MAX, async || {
            anyhow::ensure!(!has_unsummed_batches(&database).await?, "batches wait");
            Ok(())
        })
        .await
    };
    tokio::task::block_in_place(|| tokio::runtime::Handle::current().block_on(summed))
}

/// PostgreSQL has a process for each session.
pub(super) fn cpu_time_with_children(pid: u32) -> anyhow::Result<Duration> {
    let processes = std::fs::read_dir("/proc")?.flatten().filter_map(|entry| {
        let stat = std::fs::read_to_string(entry.path().join("stat")).ok()?;
        let parent: u32 = stat.rsplit_once(')')?.1.split_whitespace().nth(1)?.parse().ok()?;
        (parent == pid).then(|| cpu_time::of(entry.file_name().to_str()?.parse().ok()?))?
    });
    Ok(processes.sum::<Duration>() + cpu_time::with_ended_children(pid).context("PostgreSQL has ended")?)
}
