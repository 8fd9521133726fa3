//! Feeds a group's replay with the records that came after its backup.
//!
//! Reads: each topic that the archive has read since, and then the topic that Kafka has now. Writes: the outbound
//! topics. Their rows are absolute and carry a revision, so a repeated restore does no harm.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use clicktally_archive::{ArchiveStore, ArchivedRecords, RecordsToEnd};
use clicktally_archive_file::RawRecord;
use clicktally_database::billing::{ArchivedStream, archived_offsets, files_of_range, log_generations};
use clicktally_database::catalog::{ExportedCatalogue, exports};
use clicktally_database::reports::complete_before;
use clicktally_database::{Database, restoration};
use clicktally_kafka::KafkaLog;
use clicktally_proto::click_log::{ClickLog, LogRecord, ShardReader};
use clicktally_proto::command::{Decision, GroupSettings};
use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::identity::log_id::LogId;
use clicktally_proto::identity::shard_key::{Partitioner, ShardId};
use clicktally_proto::text::time::format_time;
use clicktally_state::group_state::GroupState;
use clicktally_stream::replay::{Exported, Replay};

/// The restored log begins at the time of the restore times this. No group commits so many entries in a millisecond,
/// so revisions go on above all that the lost cluster has published.
const ENTRIES_PER_MS_MAX: u64 = 32;
const RECORDS_PER_PUBLISH: usize = 4_000;
/// A reader of the archive fetches a whole file before its first record.
const SILENCE_MAX: Duration = Duration::from_secs(240);
/// Progress is logged once for each hour of the log.
const REPORT_EVERY_MS: u64 = 3_600_000;

pub(super) struct CatchUp<'a> {
    pub(super) database: &'a Database,
    pub(super) archive: &'a ArchiveStore,
    pub(super) kafka: Arc<KafkaLog>,
    /// The raw topic that Kafka has.
    pub(super) present_log: LogId,
    pub(super) settings: GroupSettings,
    pub(super) decision: &'a Decision,
}

impl CatchUp<'_> {
    /// Returns the index of the last entry, and the state as of the end of Kafka's topic.
    pub(super) async fn run(
        &self,
        state: GroupState,
        journal: Option<ExportedCatalogue>,
    ) -> anyhow::Result<(u64, GroupState)> {
        let counted = state.log_id().context("the backup names no raw topic")?;
        let archived = restoration::archived_logs(self.database).await?;
        let mut logs = vec![counted];
        logs.extend(archived.into_iter().skip_while(|log| *log != counted));
        logs.push(self.present_log);
        logs.dedup();
        let exported = self.exported(&state, journal).await?;
        let mut replay = Replay::begin(state, self.settings, self.decision.at_ms * ENTRIES_PER_MS_MAX, exported)?;
        for log in logs {
            replay.count_log(log, self.decision)?;
            let mut tails = Vec::new();
            for (shard, entry) in replay.state().shards() {
                tails.push(self.open(log, *shard, entry.committed_offset).await?);
            }
            self.count(&mut replay, &mut tails).await?;
        }
        Ok(replay.finish()?)
    }

    async fn exported(&self, state: &GroupState, journal: Option<ExportedCatalogue>) -> anyhow::Result<Exported> {
        let (group, partitioner) = (state.group(), Partitioner::new(self.settings.groups));
        let cluster = state.cluster_id().context("the backup names no cluster")?;
        let terms = restoration::terms_after(self.database, cluster, partitioner, group, state.newest_terms()).await?;
        let export = exports(self.database).await?.into_iter().find(|export| export.group == group);
        Ok(Exported {
            terms: terms.into(),
            journal,
            terms_complete_to_ms: export.map_or(0, |export| export.complete_to_ms),
            rows_complete_before: complete_before(self.database).await?.get(&group).copied().unwrap_or_default(),
        })
    }

    async fn open(&self, log: LogId, shard: ShardId, from: u64) -> anyhow::Result<Tail> {
        let mut tail = Tail { shard, readers: VecDeque::new(), end: from, records: VecDeque::new() };
        let generations = log_generations(self.database, ArchivedStream::Clicks).await?;
        if let Some(generation) = generations.of(Some(log)) {
            let files = files_of_range(self.database, generation, shard, from..i64::MAX.unsigned_abs()).await?;
            // Files that were given up are passed over.
            for run in files.chunk_by(|one, next| one.offset_to == next.offset_from) {
                let (store, (from, end)) =
                    (self.archive.clone(), (from.max(run[0].offset_from), run[run.len() - 1].offset_to));
                tail.add(
                    Box::new(ArchivedRecords::open(self.database, store, Some(log), shard, from..end).await?),
                    end,
                );
            }
            if generation == generations.newest() {
                let archived = archived_offsets(self.database, ArchivedStream::Clicks).await?;
                tail.end = tail.end.max(archived.get(&shard).copied().unwrap_or(0));
            }
        }
        if log == self.present_log {
            let (start, end) = (self.kafka.start_offset(shard).await?, self.kafka.end_offset(shard).await?);
            // If Kafka has lost the next offset, the shard halts in the new cluster, and an operator decides.
            if (start..end).contains(&tail.end) {
                let (kafka, from) = (Arc::clone(&self.kafka), tail.end);
                tail.add(tokio::task::spawn_blocking(move || kafka.open(shard, from, Some(log))).await??, end);
            }
        }
        Ok(tail)
    }

    async fn count(&self, replay: &mut Replay, tails: &mut [Tail]) -> anyhow::Result<()> {
        let (mut records, mut reported_ms) = (Vec::new(), 0);
        loop {
            let mut arrivals = Vec::new();
            for tail in tails.iter_mut() {
                arrivals.extend(tail.next_arrival_ms().await?);
            }
            let Some(at_ms) = arrivals.into_iter().min() else { break };
            if at_ms >= reported_ms + REPORT_EVERY_MS {
                tracing::info!(group = replay.state().group().0, from = format_time(at_ms), "replaying clicks");
                reported_ms = at_ms;
            }
            let until_ms = replay.begin_round(at_ms)?;
            for tail in tails.iter_mut() {
                while tail.next_arrival_ms().await?.is_some_and(|arrival_ms| arrival_ms < until_ms)
                    && let Some(RawRecord { offset, arrival_ms, value }) = tail.records.pop_front()
                {
                    replay.take(tail.shard, LogRecord { offset, arrival_ms, value: &value })?;
                }
            }
            records.extend(replay.end_round()?);
            while records.len() >= RECORDS_PER_PUBLISH {
                self.kafka.publish(records.drain(..RECORDS_PER_PUBLISH).collect()).await?;
            }
        }
        tails.iter().for_each(|tail| replay.pass_to(tail.shard, tail.end));
        records.extend(replay.end_round()?);
        for some in records.chunks(RECORDS_PER_PUBLISH) {
            self.kafka.publish(some.to_vec()).await?;
        }
        Ok(())
    }
}

/// The records of one shard that a state has not counted.
struct Tail {
    shard: ShardId,
    readers: VecDeque<RecordsToEnd>,
    end: u64,
    /// Those that are read ahead.
    records: VecDeque<RawRecord>,
}

impl Tail {
    fn add(&mut self, reader: Box<dyn ShardReader>, end: u64) {
        self.readers.push_back(RecordsToEnd { partition: self.shard, reader, end, silence_max: SILENCE_MAX });
        self.end = end;
    }

    /// `None` after the last record.
    async fn next_arrival_ms(&mut self) -> anyhow::Result<Option<UnixMillis>> {
        while self.records.is_empty()
            && let Some(reader) = self.readers.front_mut()
        {
            match reader.next_records().await? {
                Some(records) => self.records = records.into(),
                None => drop(self.readers.pop_front()),
            }
        }
        Ok(self.records.front().map(|record| record.arrival_ms))
    }
}
