//! The archivers. The nodes share the groups of the clicks. Verdicts and conversions each have one archiver in the
//! cluster.
//!
//! *Reads* the topics, and what operators let the shards skip. *Writes* what [`Archiver`] writes. *Promises*: a
//! partition has one archiver at a time, and an unreadable partition holds up no other. *On restart* it reads on from
//! the manifest.

use std::sync::Arc;
use std::time::Duration;

use clicktally_archive::ArchiveError;
use clicktally_archive::metrics::ArchiveMetrics;
use clicktally_archive::{
    ArchiveOptions, ArchiveStore, Archiver, LostEnds, RelinkOptions, RunEnd, repair, take_groups,
};
use clicktally_attribution::conversion;
use clicktally_database::audit::require_owner;
use clicktally_database::billing::{
    ArchivedStream, CountedTopic, LogGap, LogGenerations, add_gaps, archived_offsets, log_gaps, log_generations,
};
use clicktally_database::{AdvisoryLock, Database, DatabaseError, LockSession};
use clicktally_kafka::topic_id;
use clicktally_proto::click_log::{ClickLog, LogError, RAW_CLICKS, VERDICTS};
use clicktally_proto::clock::Clock;
use clicktally_proto::identity::shard_key::{GroupId, Partitioner, ShardId};
use clicktally_proto::next_move::NextMove;
use clicktally_raft_store::group::Group;
use clicktally_runtime::halts::{Halts, Part};
use clicktally_runtime::retry::{self, Backoff, HALT_PAUSE};
use clicktally_state::group_state::GroupState;
use clicktally_state::shards::skips::Skip;
use clicktally_stream::shard::log_identity::{Recognised, recognise};
use clicktally_stream::sink::postgres_tables::OwnCluster;
use clicktally_stream::sink::singleton;
use futures::{FutureExt, TryFutureExt};
use tokio::sync::watch;

use crate::config::Config;

const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// After a failure that may be its own, a node leaves the groups to the other nodes for so long. If it took its share
/// back at once, a node that cannot upload would keep those groups out of the archive.
const STAND_BACK: Duration = Duration::from_secs(120);
/// How long after a file was due its failure may still come.
const FAILS_WITHIN: Duration = Duration::from_secs(60);
/// An unreadable shard repeats its error within this time.
const NAMED_FOR: Duration = Duration::from_secs(15);

/// What one node needs to archive.
#[derive(Clone)]
pub(crate) struct Archiving {
    pub config: Config,
    pub groups: Arc<[Group]>,
    pub click_log: Arc<dyn ClickLog>,
    pub database: Database,
    pub own: OwnCluster,
    pub clock: Arc<dyn Clock>,
    pub halts: Arc<Halts>,
}

pub(crate) fn topic_of(stream: ArchivedStream) -> &'static str {
    match stream {
        ArchivedStream::Clicks => RAW_CLICKS,
        ArchivedStream::Conversions => conversion::TOPIC,
        ArchivedStream::Verdicts => VERDICTS,
    }
}

pub(crate) fn part_of(stream: ArchivedStream) -> Part {
    match stream {
        ArchivedStream::Clicks => Part::Archive,
        ArchivedStream::Conversions => Part::Job {
            name: "conversion archive",
            consequence: "attribution and erasures wait, and Kafka deletes no old record",
        },
        ArchivedStream::Verdicts => Part::VerdictArchive,
    }
}

impl Archiving {
    /// Archives the stream whenever this node has its lock or a share of it, until stopped.
    pub(crate) async fn run(self, stream: ArchivedStream, metrics: ArchiveMetrics, mut stop: watch::Receiver<bool>) {
        let part = part_of(stream);
        let halts = &self.halts;
        let metrics = if stream == ArchivedStream::Clicks { metrics } else { metrics.without_backlog() };
        let mut backoff = Backoff::steady(RETRY_PAUSE);
        let (mut stands_back, mut has_own_fault) = (false, false);
        loop {
            // Before the lock, so that a node with another archive neither holds it nor seems to be a standby.
            let ended = match self.store().await {
                Ok(store) => {
                    let mut attempt = if stream == ArchivedStream::Clicks {
                        self.archive_shares(stands_back, store, metrics.clone(), stop.clone()).boxed()
                    } else {
                        let obtained = singleton::obtain(&self.database, stream.lock(), part, halts, &mut stop);
                        let Some(session) = obtained.await else { return };
                        self.archive(stream, session, None, store, metrics.clone(), stop.clone()).map_ok(drop).boxed()
                    };
                    let recovered = self.until_recovered(has_own_fault, &metrics);
                    let ended = tokio::select! {
                        ended = &mut attempt => ended,
                        () = recovered => {
                            has_own_fault = false;
                            // The halt lasts while an unreadable shard repeats its error.
                            loop {
                                halts.seems_to_work(part);
                                if let Ok(ended) = tokio::time::timeout(RETRY_PAUSE, &mut attempt).await {
                                    break ended;
                                }
                            }
                        }
                    };
                    has_own_fault |= stream == ArchivedStream::Clicks && ended.as_ref().is_err_and(is_own_fault);
                    ended
                }
                Err(error) => Err(error),
            };
            let Err(error) = ended else { return };
            // An outage of PostgreSQL ends the sessions of all nodes.
            stands_back = !matches!(&error, ArchiveError::Database(cause) if cause.next_move() == NextMove::Retry);
            if error.next_move() == NextMove::Retry {
                tracing::warn!(part = part.name(), %error, "the archive was interrupted; it resumes from its manifest");
            } else {
                halts.halted(part, &error);
            }
            if retry::pause(backoff.after(error.next_move()), &mut stop).await.is_none() {
                return;
            }
        }
    }

    /// A node with a fault of its own meets no error while it stands back, so only a file shows that it works. A node
    /// without a share or without clicks writes none: its halt ends once a file is overdue.
    async fn until_recovered(&self, has_own_fault: bool, metrics: &ArchiveMetrics) {
        if has_own_fault {
            let overdue = STAND_BACK + Duration::from_millis(self.config.archive.flush_ms) + FAILS_WITHIN;
            let _ = tokio::time::timeout(overdue, metrics.until_committed()).await;
        } else {
            tokio::time::sleep(HALT_PAUSE).await;
        }
    }

    /// A node must not write into a copy that the others do not read. A single node goes on in spite of a lost file.
    pub(crate) async fn store(&self) -> Result<ArchiveStore, ArchiveError> {
        let location = self.config.archive_location();
        if self.groups[0].read(|state| state.nodes().len() == 1) {
            return ArchiveStore::open_own(&location, &self.database).await;
        }
        ArchiveStore::open_current(&location, &self.database).await
    }

    /// Archives this node's share of the clicks, as other nodes come and go. One session holds all its locks.
    async fn archive_shares(
        &self,
        stands_back: bool,
        store: ArchiveStore,
        metrics: ArchiveMetrics,
        mut stop: watch::Receiver<bool>,
    ) -> Result<(), ArchiveError> {
        let partitioner = Partitioner::new(self.config.cluster.groups);
        let mut joined = tokio::select! {
            joined = self.join(stands_back) => Some(joined?),
            _ = stop.wait_for(|stop| *stop) => None,
        };
        while let Some(mut session) = joined {
            let groups = tokio::select! {
                groups = take_groups(&mut session, partitioner) => Some(groups?),
                _ = stop.wait_for(|stop| *stop) => return Ok(()),
            };
            let stream = ArchivedStream::Clicks;
            joined = self.archive(stream, session, groups, store.clone(), metrics.clone(), stop.clone()).await?;
        }
        Ok(())
    }

    async fn join(&self, stands_back: bool) -> Result<LockSession, ArchiveError> {
        // A node of another cluster must not count as an archiver.
        require_owner(&self.database, (self.own)()).await?;
        if stands_back {
            // The lock is free once no other node archives.
            let freed = self.database.wait_until_free(AdvisoryLock::Archiver);
            tokio::time::timeout(STAND_BACK, freed).await.unwrap_or(Ok(()))?;
        }
        Ok(self.database.share_lock(AdvisoryLock::Archiver).await?)
    }

    /// Until stopped, or until an error that concerns all its shards. Returns the session if its share of the groups
    /// has changed.
    async fn archive(
        &self,
        stream: ArchivedStream,
        session: LockSession,
        groups: Option<Vec<GroupId>>,
        store: ArchiveStore,
        metrics: ArchiveMetrics,
        mut stop: watch::Receiver<bool>,
    ) -> Result<Option<LockSession>, ArchiveError> {
        // The manifest has no revisions. Two clusters over one log would write the same into it.
        require_owner(&self.database, (self.own)()).await?;
        let options = ArchiveOptions { groups, ..self.options(stream).await? };
        let (counted, shards) = (options.counted, options.shards()?);
        let mut archiver = tokio::select! {
            started = Archiver::start(options, session, &self.database, store.clone(), Arc::clone(&self.clock), metrics) => started?,
            _ = stop.wait_for(|stop| *stop) => return Ok(None),
        };
        // Without the topic's id, the manifest's offsets may be those of an earlier topic.
        if counted.is_some() {
            tokio::select! {
                refilled = self.refill(stream, &store, &shards, false) => refilled?,
                _ = stop.wait_for(|stop| *stop) => return Ok(None),
            };
        }
        let mut named: Option<(ShardId, Duration)> = None;
        loop {
            let error = match archiver.run(stop.clone()).await {
                Ok(RunEnd::Stopped) => return Ok(None),
                Ok(RunEnd::ShareChanged) => return Ok(Some(archiver.into_session())),
                Err(ArchiveError::Log(error)) => error,
                Err(error) => return Err(error),
            };
            let Some(shard) = error.unreadable_shard() else { return Err(error.into()) };
            if self.is_outdated(stream, counted, &error).await? {
                return Err(LogError::Unavailable("the topic or the manifest has changed".to_owned()).into());
            }
            let is_lost = counted.is_some() && matches!(error, LogError::OffsetLost { .. });
            if is_lost && self.refill(stream, &store, &[shard], true).await? {
                return Err(LogError::Unavailable("the lost end of the log is refilled".to_owned()).into());
            }
            let is_passed = match (stream, &error) {
                // Where an operator has let the stream, or the archive alone, skip what the log does not give.
                (ArchivedStream::Clicks, _) => {
                    self.export_skips().await?;
                    archiver.pass_gap(&error, &log_gaps(&self.database).await?).await?
                }
                (_, LogError::OffsetLost { .. }) => {
                    // PostgreSQL may be an older copy, and the archive may have what Kafka has lost.
                    let log = self.config.kafka_reader()?;
                    let truncates_addresses = self.config.privacy.truncate_addresses;
                    let options = RelinkOptions { log: Some(&log), truncates_addresses, ..RelinkOptions::default() };
                    // It waits for the compactor's lock, which an erasure may hold for long.
                    let repaired = tokio::select! {
                        repaired = repair(&self.database, &store, options) => repaired?,
                        _ = stop.wait_for(|stop| *stop) => return Ok(None),
                    };
                    if repaired.added > 0 {
                        return Err(
                            LogError::Unavailable("the manifest has got files that it lacked".to_owned()).into()
                        );
                    }
                    archiver.pass_lost_records(shard).await?;
                    true
                }
                _ => false,
            };
            // The halt keeps naming one shard while that one fails, because each change of its reason is logged.
            let now = self.clock.monotonic();
            if is_passed {
                named = None;
            } else if named.is_none_or(|(other, at)| other == shard || now > at + NAMED_FOR) {
                named = Some((shard, now));
                self.halts.halted(part_of(stream), &ArchiveError::from(error));
            }
        }
    }

    /// Whether the archiver asked for an offset that is no longer due, so that a new archiver must start. A repair may
    /// have added the records to the manifest, or the topic may have been recreated.
    async fn is_outdated(
        &self,
        stream: ArchivedStream,
        counted: Option<CountedTopic>,
        error: &LogError,
    ) -> Result<bool, ArchiveError> {
        let LogError::OffsetLost { shard, offset, .. } = error else { return Ok(false) };
        let archived = archived_offsets(&self.database, stream).await?;
        Ok(archived.get(shard).is_some_and(|end| end > offset) || self.options(stream).await?.counted != counted)
    }

    /// Returns whether a partition had lost its end. The archive has those records, so no operator has to decide.
    async fn refill(
        &self,
        stream: ArchivedStream,
        store: &ArchiveStore,
        shards: &[ShardId],
        is_suspect: bool,
    ) -> Result<bool, ArchiveError> {
        let (topic, mut has_refilled) = (topic_of(stream), false);
        let readers = self.config.kafka_reader()?.topic_readers(topic)?;
        let ends = LostEnds { database: &self.database, store, stream, readers, now_ms: self.clock.now_ms() };
        for &shard in shards {
            let Some((end, arrival_ms)) = ends.find(shard, is_suspect).await? else { continue };
            let copied = self.click_log.refill(topic, shard, end, arrival_ms).await?;
            tracing::error!(
                topic,
                partition = shard.0,
                end,
                copied,
                "Kafka had lost the end of a partition, which is refilled"
            );
            has_refilled = true;
        }
        Ok(has_refilled)
    }

    async fn options(&self, stream: ArchivedStream) -> Result<ArchiveOptions, ArchiveError> {
        let (config, log) = (&self.config, self.config.log.connection());
        let partitioner = Partitioner::new(config.cluster.groups);
        let (counted, options) = match stream {
            ArchivedStream::Clicks => {
                (recognise_log(&self.groups, self.click_log.as_ref()).await?, ArchiveOptions::new(log, partitioner))
            }
            ArchivedStream::Conversions => {
                let topic = topic_id(&log, conversion::TOPIC).await?.map(|id| CountedTopic { id, first: id });
                (topic, ArchiveOptions::of_conversions(log, partitioner))
            }
            ArchivedStream::Verdicts => {
                // Verdicts name their clicks, so a topic that was made again just goes on.
                let topic = topic_id(&log, VERDICTS).await?.map(|id| CountedTopic { id, first: id });
                (topic, ArchiveOptions::of_verdicts(log, partitioner))
            }
        };
        Ok(ArchiveOptions {
            fetch: config.log.fetch,
            counted,
            truncates_addresses: config.privacy.truncate_addresses,
            file_records_max: config.archive.flush_rows,
            file_age_max: Duration::from_millis(config.archive.flush_ms),
            ..options
        })
    }

    pub(crate) async fn export_skips(&self) -> Result<(), DatabaseError> {
        add_gaps(&self.database, &self.skips().await?).await
    }

    /// What operators let the stream skip, over all groups, in topics that the archive has begun with.
    async fn skips(&self) -> Result<Vec<LogGap>, DatabaseError> {
        let generations = log_generations(&self.database, ArchivedStream::Clicks).await?;
        Ok(self.groups.iter().flat_map(|group| group.read(|state| skips_of(state, &generations))).collect())
    }
}

/// A fault of PostgreSQL or of the log also halts the node that takes the groups over.
fn is_own_fault(error: &ArchiveError) -> bool {
    error.next_move() != NextMove::Retry && !matches!(error, ArchiveError::Database(_) | ArchiveError::Log(_))
}

/// The manifest goes by offsets, too, so the archive reads the topic that the shards count, and no other. A group that
/// has not named its log yet does not hold the archive back. Until all groups count one topic, no generation begins.
async fn recognise_log(groups: &[Group], click_log: &dyn ClickLog) -> Result<Option<CountedTopic>, ArchiveError> {
    let found = click_log.log_id().await?;
    let (mut is_named, mut first) = (true, found);
    for group in groups {
        let (counted, adopted) =
            group.read(|state| (state.log_id(), state.adoptions().first().map(|first| first.from)));
        if let Recognised::Other(error) = recognise(counted, found) {
            return Err(error.into());
        }
        is_named &= counted.is_some();
        first = adopted.or(first);
    }
    Ok(found.zip(first).filter(|_| is_named).map(|(id, first)| CountedTopic { id, first }))
}

fn skips_of(state: &GroupState, generations: &LogGenerations) -> Vec<LogGap> {
    let shards = state.shards().keys().filter_map(|&shard| Some((shard, state.skips(shard)?)));
    let skips = shards.flat_map(|(shard, skips)| skips.newest.iter().map(move |skip| (shard, skip)));
    let gap = |(shard, skip): (ShardId, &Skip)| {
        Some(LogGap {
            log_generation: generations.of(skip.log)?,
            shard,
            offset_from: skip.from,
            offset_to: skip.to,
            decided_by: skip.decision.by.clone(),
            reason: skip.decision.reason.clone(),
            decided_at_ms: skip.decision.at_ms,
        })
    };
    skips.filter(|(_, skip)| skip.from < skip.to).filter_map(gap).collect()
}
