//! How long it takes until counting goes on after a fault, or until reports do.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use clicktally_proto::clock::{Clock, SystemClock};

use crate::cluster_client::{ClusterClient, ClusterView};
use crate::database::Database;
use crate::eventually::eventually;
use crate::goals::millis;

/// The shards at the moment of a fault. Under load, each must count further than it had.
#[derive(Debug, Clone)]
pub struct CountingWatch {
    /// Asks the nodes that run.
    client: ClusterClient,
    committed: BTreeMap<u16, u64>,
    /// The node that the fault has taken away.
    lost: Option<u64>,
    /// The lost node is back, so it may own shards again.
    is_back: Arc<AtomicBool>,
    since: Duration,
}

impl CountingWatch {
    /// `view`: the cluster right before the fault, or right after its end.
    pub fn begin(client: &ClusterClient, view: &ClusterView, lost: Option<u64>) -> CountingWatch {
        CountingWatch {
            client: client.clone(),
            committed: view.shards().into_iter().map(|(shard, seen)| (shard, seen.committed_offset)).collect(),
            lost,
            is_back: Arc::default(),
            since: SystemClock.monotonic(),
        }
    }

    /// To be set when the lost node is back.
    pub fn back(&self) -> Arc<AtomicBool> {
        Arc::clone(&self.is_back)
    }

    /// Waits until every shard has counted further. Returns the time since the watch began, in milliseconds.
    pub async fn until_all_count(self, deadline: Duration) -> anyhow::Result<u64> {
        eventually("all shards count on", deadline, async || {
            let now = self.client.cluster().await?;
            let stalled = self.stalled_shards(&now);
            anyhow::ensure!(stalled.is_empty(), "shards {stalled:?} stand still");
            Ok::<_, anyhow::Error>(())
        })
        .await?;
        Ok(elapsed_ms(self.since))
    }

    /// The shards that no running node has counted further since the fault.
    pub fn stalled_shards(&self, now: &ClusterView) -> Vec<u16> {
        let lost = self.lost.filter(|_| !self.is_back.load(Ordering::Relaxed));
        let shards = now.shards();
        let counts = |shard: &u16, before: u64| {
            shards.get(shard).is_some_and(|seen| {
                seen.owner.is_some_and(|owner| Some(owner) != lost) && seen.committed_offset > before
            })
        };
        self.committed.iter().filter(|(shard, before)| !counts(shard, **before)).map(|(shard, _)| *shard).collect()
    }
}

/// Waits until PostgreSQL has every window that was published when the wait began. Returns how long that took, in
/// milliseconds.
pub async fn until_reports_go_on(
    client: &ClusterClient,
    database: &Database,
    deadline: Duration,
) -> anyhow::Result<u64> {
    let since = SystemClock.monotonic();
    let published = eventually("a node answers", deadline, async || {
        let view = client.cluster().await?;
        anyhow::Ok(view.groups.iter().map(|group| group.published_revision).max().unwrap_or(0))
    })
    .await?;
    eventually("PostgreSQL has the published windows", deadline, async || {
        let newest = database.newest_revision().await?;
        anyhow::ensure!(newest >= published, "it has revision {newest} of {published}");
        Ok(())
    })
    .await?;
    Ok(elapsed_ms(since))
}

/// The same for a cluster that publishes blocks. They come once a minute, but the same writer brings the late clicks
/// of the steady load all the time.
pub async fn until_late_clicks_go_on(database: &Database, deadline: Duration) -> anyhow::Result<u64> {
    let since = SystemClock.monotonic();
    let before = eventually("PostgreSQL answers", deadline, async || database.late_valid().await).await?;
    eventually("PostgreSQL gets late clicks", deadline, async || {
        anyhow::ensure!(database.late_valid().await? > before, "it still has {before}");
        Ok(())
    })
    .await?;
    Ok(elapsed_ms(since))
}

/// Waits until the nodes of the client name a leader of the first group other than `lost`. Returns how long that took,
/// in milliseconds.
pub async fn until_another_leads(client: ClusterClient, lost: u64, deadline: Duration) -> anyhow::Result<u64> {
    let since = SystemClock.monotonic();
    eventually("another node leads", deadline, async || {
        let leader = client.cluster().await?.leader();
        anyhow::ensure!(leader.is_some_and(|leader| leader != lost), "the leader is {leader:?}");
        Ok(())
    })
    .await?;
    Ok(elapsed_ms(since))
}

pub fn elapsed_ms(since: Duration) -> u64 {
    millis(SystemClock.monotonic().saturating_sub(since))
}
