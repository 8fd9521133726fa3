//! All nodes are killed while they hold many counters, and start again.

use std::time::Duration;

use clicktally_chaos::trial_load::TrialLoad;
use clicktally_proto::clock::{Clock, SystemClock};

use super::probe::Probe;
use super::report::Restart;
use crate::cluster::Cluster;
use crate::eventually::{HANG_MAX, eventually};

/// Each load has so many clicks, and as many ads of its own, so that most clicks make a counter.
const CLICKS: u64 = 500_000;
const MIX: [&str; 5] = ["--rate=0", "--zipf=0", "--hot-percent=0", "--beyond-horizon-percent=0", "--behind-s=0"];

/// Sends clicks straight into the log until the state has so many counters.
pub(super) async fn fill(cluster: &Cluster, probe: &mut Probe, kafka: String, counters: u64) -> anyhow::Result<()> {
    let target = cluster.load_target(Vec::new(), kafka);
    let (mut loads, mut held) = (0, 0);
    while held < counters {
        loads += 1;
        let own = [
            format!("--clicks={CLICKS}"),
            format!("--ads={CLICKS}"),
            format!("--first-ad={}", loads * CLICKS),
            format!("--run-id=fill-{loads}"),
        ];
        let arguments: Vec<&str> = own.iter().map(String::as_str).chain(MIX).collect();
        TrialLoad::start(&target, &arguments)?.end().await?;
        probe.click_every_shard().await?.until_counted(&cluster.client, HANG_MAX).await?;
        let before = std::mem::replace(&mut held, counters_of(cluster).await?);
        anyhow::ensure!(held > before, "windows become final faster than they fill: {held} counters are the most");
    }
    Ok(())
}

pub(super) async fn measure(cluster: &mut Cluster, probe: &mut Probe) -> anyhow::Result<Restart> {
    cluster.kill().await;
    let began = SystemClock.monotonic();
    let clicks = probe.click_every_shard().await?;
    cluster.start().await?;
    let counted = clicks.until_counted(&cluster.client, HANG_MAX).await?;
    let took: Duration = counted.into_values().max().unwrap_or(began).saturating_sub(began);
    Ok(Restart { counters: counters_of(cluster).await?, recovered_ms: took.as_millis() })
}

pub(super) async fn counters_of(cluster: &Cluster) -> anyhow::Result<u64> {
    let view = eventually("a node answers", HANG_MAX, async || cluster.client.cluster().await).await?;
    Ok(view.groups.iter().map(|group| group.cells).sum())
}
