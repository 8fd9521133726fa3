//! Follows the clicks of a load to the end: through the log and the shards into PostgreSQL and the archive. Then it
//! compares what each of them holds with what was sent, and with a naive recount of the log.

use std::time::Duration;

use anyhow::Context;
use clicktally_proto::click_log::RAW_CLICKS;
use clicktally_proto::clock::{Clock, SystemClock};
use clicktally_proto::event_time::WINDOW_MS;
use futures::future::join_all;

use crate::checks::ct8_archive_is_whole::{self, ArchiveFacts};
use crate::checks::{
    self, Invariant, Violation, ct1_conservation, ct2_offset_chain, ct10_read_once, ct11_acknowledged_is_logged,
    ct12_users_and_costs,
};
use crate::cluster::ClusterOptions;
use crate::cluster_client::{ClusterClient, ClusterView};
use crate::database::Database;
use crate::eventually::{eventually, while_it_progresses};
use crate::oracle::{self, DeletedRecords, Recount};
use crate::sent::Sent;
use crate::stream_rows::{RecentRows, StreamRows, counts_of};

/// The checks wait for the cluster as long as it makes progress. It has recovered from every fault by then.
const PATIENCE: Duration = Duration::from_secs(60);

/// What one check found.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Checked {
    pub invariant: Invariant,
    /// With numbers, so that an empty check is seen.
    pub compared: String,
    pub violations: Vec<Violation>,
}

/// What was compared, and the contradictions. For a promise that may have no number.
pub type Found = (String, Vec<String>);

#[derive(Debug, Clone)]
pub struct ClickAudit {
    pub client: ClusterClient,
    /// Reads the rows of the load's ads, if others use the cluster.
    pub database: Database,
    /// Kafka's bootstrap servers.
    pub kafka: String,
    /// How long a wait goes on without any progress.
    pub patience: Duration,
    /// Where the log began, in the order of partitions, if others have used or use the cluster. `None` if the cluster
    /// has had no click before the load, and has none beside it.
    pub shared_from: Option<Vec<u64>>,
    pub deleted: DeletedRecords,
    pub recent_rows: RecentRows,
    /// How long after its end a minute becomes final.
    pub final_after_ms: u64,
}

impl ClickAudit {
    /// For a cluster with these options that has no clicks of others.
    pub fn new(client: ClusterClient, database: Database, kafka: String, options: &ClusterOptions) -> ClickAudit {
        ClickAudit {
            client,
            database,
            kafka,
            patience: PATIENCE,
            shared_from: None,
            deleted: DeletedRecords::default(),
            recent_rows: options.recent_rows(),
            final_after_ms: options.allowed_lateness_ms + options.out_of_orderness_ms,
        }
    }

    pub fn rows(&self) -> StreamRows<'_> {
        StreamRows { client: &self.client, database: &self.database, recent: self.recent_rows.clone() }
    }

    /// How long it is, by the clock, until this minute becomes final.
    pub fn final_in(&self, minute: u64) -> Duration {
        Duration::from_millis(((minute + 1) * WINDOW_MS + self.final_after_ms).saturating_sub(SystemClock.now_ms()))
    }

    /// Waits until PostgreSQL has the final rows of this minute, and of all earlier ones.
    pub async fn until_final(&self, minute: u64) -> anyhow::Result<()> {
        tokio::time::sleep(self.final_in(minute)).await;
        while_it_progresses("PostgreSQL has the final rows", self.patience, async || {
            let complete_before = self.rows().complete_before().await?;
            anyhow::ensure!(complete_before > minute, "it lacks the minutes {complete_before} to {minute}");
            Ok(())
        })
        .await
    }

    /// Waits until every shard has read to the end of the log, PostgreSQL has the minutes that are final, and the rows
    /// hold at least as many clicks as must be counted.
    pub async fn settle(&self, sent: &Sent) -> anyhow::Result<()> {
        self.until_read(&self.end_offsets().await?).await?;
        if let Some(newest_final) = sent.minutes().filter(|minute| self.final_in(*minute).is_zero()).max() {
            self.until_final(newest_final).await?;
        }
        // The table has no row of a minute before its window fires, and a click may be dated ahead.
        if let (RecentRows::Table, Some(newest)) = (&self.recent_rows, sent.minutes().max()) {
            tokio::time::sleep(self.final_in(newest).saturating_sub(Duration::from_millis(self.final_after_ms))).await;
        }
        while_it_progresses("the rows have all clicks", self.patience, async || {
            let clicks = self.rows().clicks().await?;
            let late = self.database.late_valid().await?;
            anyhow::ensure!(clicks >= sent.counted(), "{clicks} of {} clicks are there", sent.counted());
            anyhow::ensure!(late >= sent.late_beyond, "{late} of {} late clicks are there", sent.late_beyond);
            Ok::<_, anyhow::Error>(())
        })
        .await
    }

    /// For a log to which nothing is written: waits until it is counted and archived. The recount then keeps the
    /// records of these partitions, so that a fault may delete them.
    pub async fn secure(&self, is_deleted: impl Fn(i32) -> bool + Send + 'static) -> anyhow::Result<()> {
        let ends = self.end_offsets().await?;
        self.until_read(&ends).await?;
        self.until_archived(&ends).await?;
        let (kafka, deleted) = (self.kafka.clone(), self.deleted.clone());
        tokio::task::spawn_blocking(move || deleted.keep(&kafka, is_deleted)).await?
    }

    async fn recount(&self) -> anyhow::Result<Recount> {
        let ClickAudit { kafka, shared_from, deleted, .. } = self.clone();
        let recount = move || Recount::of_log_from(&kafka, &shared_from.unwrap_or_default(), &deleted);
        tokio::task::spawn_blocking(recount).await?
    }

    pub(crate) async fn until_archived(&self, ends: &[u64]) -> anyhow::Result<()> {
        while_it_progresses("the archive reaches the end of the log", self.patience, async || {
            let archived = self.database.archived_to().await?;
            let missing = (0_u16..).zip(ends).filter(|(shard, end)| archived.get(shard).unwrap_or(&0) < end).count();
            anyhow::ensure!(missing == 0, "{missing} shards are not archived to their end: {archived:?}");
            Ok::<_, anyhow::Error>(())
        })
        .await
    }

    pub(crate) async fn until_read(&self, ends: &[u64]) -> anyhow::Result<()> {
        while_it_progresses("all shards have read to the end of the log", self.patience, async || {
            let view = self.client.cluster().await?;
            if self.shared_from.is_some() {
                let behind = ct2_offset_chain::check_read_up_to(&view, ends);
                checks::require_none(&behind)?;
            } else {
                checks::require_none(&ct2_offset_chain::check_read_to_end(&view, ends))?;
            }
            for group in &view.groups {
                anyhow::ensure!(
                    group.published_revision >= group.newest_revision || self.shared_from.is_some(),
                    "windows are published up to revision {} of {}",
                    group.published_revision,
                    group.newest_revision
                );
            }
            Ok::<_, anyhow::Error>(())
        })
        .await
    }

    /// What differs between the load's tally, a naive recount of the log, and the stream's rows. What explains the
    /// rest comes first.
    pub async fn check(&self, sent: &Sent) -> anyhow::Result<Vec<Checked>> {
        let (recount, kafka) = (self.recount().await?, self.kafka.clone());
        let late = tokio::task::spawn_blocking(move || oracle::late_clicks(&kafka)).await??;
        let rows = self.rows().all().await?;
        let counted = counts_of(&rows);
        let late_valid = self.database.late_valid().await?;
        let is_shared = self.shared_from.is_some();
        let is_ours = |ad: u64| !is_shared || sent.counts.range((ad, 0)..=(ad, u64::MAX)).next().is_some();

        let logged = recount.events.iter().cloned().collect();
        let mut lost = ct11_acknowledged_is_logged::check(&sent.events, &logged);
        // Those sent over HTTP never reach the log.
        if !is_shared && recount.malformed_records > sent.malformed {
            let detail = format!("{} malformed records in the log, {} sent", recount.malformed_records, sent.malformed);
            lost.push(Violation { invariant: Invariant::AcknowledgedIsLogged, detail });
        }

        let mut recounted = recount.counts_without(&late);
        recounted.retain(|(ad, _), _| is_ours(*ad));
        let mut miscounted = ct1_conservation::check(&sent.counts, &counted);
        miscounted.extend(ct1_conservation::check(&recounted, &counted));
        if late_valid != sent.late_beyond {
            let detail = format!("{late_valid} late clicks in PostgreSQL, {} sent", sent.late_beyond);
            miscounted.push(Violation { invariant: Invariant::Conservation, detail });
        }

        let mut measures = recount.measures_without(&late);
        measures.retain(|(_, ad, _, _), _| is_ours(*ad));
        let final_rows = rows.iter().filter(|row| row.state == "final").count();
        let mut found = vec![
            Checked {
                invariant: Invariant::AcknowledgedIsLogged,
                compared: format!("{} acknowledged clicks with {} clicks of the log", sent.events.len(), logged.len()),
                violations: lost,
            },
            Checked {
                invariant: Invariant::Conservation,
                compared: format!("{} windows with {} clicks", sent.counts.len(), sent.counted()),
                violations: miscounted,
            },
            Checked {
                invariant: Invariant::UsersAndCosts,
                compared: format!("{} rows, of which {final_rows} are final", rows.len()),
                violations: ct12_users_and_costs::check(&measures, &rows),
            },
        ];
        if !is_shared {
            let view = self.newest_view().await?;
            found.push(Checked {
                invariant: Invariant::ReadOnce,
                compared: format!(
                    "{} clicks and records of {} shards",
                    recount.by_partition.values().sum::<u64>(),
                    view.shards().len()
                ),
                violations: ct10_read_once::check(&view, &recount.by_partition),
            });
        }
        Ok(found)
    }

    /// Waits until the archive reaches the end of the log; then checks that it holds all of it, once.
    pub async fn check_archive(&self) -> anyhow::Result<Checked> {
        let ends = self.end_offsets().await?;
        self.until_archived(&ends).await?;
        let recount = self.recount().await?;
        let (archived_clicks, archived_malformed) = self.database.archived_rows().await?;
        let facts = ArchiveFacts {
            archived_to: self.database.archived_to().await?,
            breaks: self.database.archive_breaks().await?,
            archived_clicks,
            archived_malformed,
            end_offsets: ends,
            log_clicks: recount.clicks_in_log,
            log_malformed: recount.malformed_records,
        };
        Ok(Checked {
            invariant: Invariant::ArchiveWhole,
            compared: format!("{archived_clicks} archived clicks with {} of the log", recount.clicks_in_log),
            violations: ct8_archive_is_whole::check(&facts),
        })
    }

    /// The exclusive end of each partition of the raw log, in order.
    pub async fn end_offsets(&self) -> anyhow::Result<Vec<u64>> {
        let kafka = self.kafka.clone();
        tokio::task::spawn_blocking(move || oracle::end_offsets(&kafka, RAW_CLICKS)).await?
    }

    /// The cluster as the node sees it that has applied most. A replica may be seconds behind on a busy machine.
    async fn newest_view(&self) -> anyhow::Result<ClusterView> {
        eventually("a node answers", self.patience, async || {
            let views = join_all(self.client.urls.iter().map(|url| self.client.cluster_as_seen_by(url))).await;
            let applied = |view: &ClusterView| view.groups.iter().filter_map(|group| group.applied).sum::<u64>();
            views.into_iter().flatten().max_by_key(applied).context("no node answers")
        })
        .await
    }
}
