//! Reads: the topic of one stream, from where the manifest ends. Writes: a file, durably; then its manifest row.
//! Promises: only one archiver at a time, fenced by PostgreSQL; at most [`ArchiveOptions::buffered_bytes_max`] of
//! records held; what the log does not give is passed only by an operator's word. On restart: nothing to recover; it
//! reads on from the manifest.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use clicktally_database::billing::manifest::archived_offsets_of;
use clicktally_database::billing::{ArchivedStream, LogGap, add_gaps, take_generation};
use clicktally_database::notifications::{Channel, Listener};
use clicktally_database::{Database, LockSession};
use clicktally_proto::click_log::LogError;
use clicktally_proto::clock::Clock;
use clicktally_proto::identity::shard_key::ShardId;
use tokio::sync::watch;

use super::buffer::{Repeat, Segment, ShardBuffer};
use super::fetcher::{Fetcher, Read};
use super::gap::gap_at;
use super::offsets::{end_offsets, log_start_offset};
use super::options::ArchiveOptions;
use super::write_file::{Place, Withheld, write_files};
use crate::error::ArchiveError;
use crate::metrics::ArchiveMetrics;
use crate::store::ArchiveStore;

/// How often buffers are looked at for age.
const AGE_CHECK_EVERY: Duration = Duration::from_millis(250);
/// How often an archiver asks whether it still has its duty. One that is idle writes nothing that would tell.
const DUTY_CHECK_EVERY: Duration = Duration::from_secs(1);

pub struct Archiver {
    options: ArchiveOptions,
    store: ArchiveStore,
    /// Holds the lock for as long as it lives; every commit goes through it.
    session: LockSession,
    database: Database,
    withheld: Withheld,
    requests: Listener,
    fetcher: Fetcher,
    /// Which generation of the topic is read.
    log_generation: u32,
    buffers: BTreeMap<ShardId, ShardBuffer>,
    /// A waiter asked for these offsets (exclusive): write everything out once all of them are read.
    wanted: Option<BTreeMap<ShardId, u64>>,
    clock: Arc<dyn Clock>,
    metrics: ArchiveMetrics,
}

impl Archiver {
    /// Reads on from the manifest. The session holds the lock of the stream, so no other archiver of it lives.
    ///
    /// Dropping the archiver releases the lock; nothing buffered is lost, it is read again.
    #[clicktally_proto::boxed]
    pub async fn start(
        options: ArchiveOptions,
        mut session: LockSession,
        database: &Database,
        store: ArchiveStore,
        clock: Arc<dyn Clock>,
        metrics: ArchiveMetrics,
    ) -> Result<Archiver, ArchiveError> {
        assert_eq!(session.lock(), options.stream.lock(), "the lock of the duty excludes other archivers");
        let requests = database.listen(Channel::FlushArchive).await?;
        let log_generation = take_generation(&mut session, options.stream, options.counted).await?;
        let archived = archived_offsets_of(&mut session, options.stream, log_generation).await?;
        let partitions = options.partitions()?;
        let from: BTreeMap<ShardId, u64> = (0..partitions)
            .map(|shard| (ShardId(shard), archived.get(&ShardId(shard)).copied().unwrap_or(0)))
            .collect();
        let buffers = from.iter().map(|(&shard, &next)| (shard, ShardBuffer::new(shard, next))).collect();
        let fetcher = Fetcher::start(&options, from)?;
        let stream = options.stream.as_str();
        tracing::info!(
            stream,
            partitions,
            log_generation,
            "the archiver acquired the lock and resumes from the manifest"
        );
        Ok(Archiver {
            withheld: Withheld::new(database, options.truncates_addresses),
            options,
            store,
            session,
            database: database.clone(),
            requests,
            fetcher,
            log_generation,
            buffers,
            wanted: None,
            clock,
            metrics,
        })
    }

    /// Archives until `stop` turns true (or its sender is gone), then writes out what it holds.
    ///
    /// # Errors Any: the archiver is used up then, unless [`Archiver::pass_gap`] lets it go on. After a `Retry` error
    /// start another one.
    #[clicktally_proto::boxed]
    pub async fn run(&mut self, mut stop: watch::Receiver<bool>) -> Result<(), ArchiveError> {
        let mut age_check = tokio::time::interval(AGE_CHECK_EVERY);
        age_check.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        let mut duty_check = tokio::time::interval(DUTY_CHECK_EVERY);
        duty_check.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        let mut reads = Vec::new();
        loop {
            tokio::select! {
                taken = self.fetcher.next(&mut reads) => {
                    self.take_in(taken, &mut reads)?;
                    self.flush_due().await?;
                }
                _ = age_check.tick() => self.flush_due().await?,
                _ = duty_check.tick() => self.session.require_held().await?,
                request = self.requests.next() => {
                    request?;
                    self.wanted = Some(self.ask_log_ends().await?);
                }
                () = stopped(&mut stop) => return self.flush_all().await,
            }
            self.flush_wanted().await?;
        }
    }

    /// Archives exactly as [`Archiver::run`] does, until every shard of `ends` is archived up to there (exclusive).
    pub async fn archive_until(&mut self, ends: &BTreeMap<ShardId, u64>) -> Result<(), ArchiveError> {
        let mut reads = Vec::new();
        self.wanted = Some(ends.clone());
        self.flush_wanted().await?;
        while self.wanted.is_some() {
            let taken = self.fetcher.next(&mut reads).await;
            self.take_in(taken, &mut reads)?;
            self.flush_due().await?;
            self.flush_wanted().await?;
        }
        Ok(())
    }

    /// Goes on after an error of the log, if an operator has let the stream skip what the log does not give. Returns
    /// false if the archive must not pass it. `skips`: of any shards.
    ///
    /// # Errors
    /// `Log` while the log does not answer; `Database`.
    pub async fn pass_gap(&mut self, error: &LogError, skips: &[LogGap]) -> Result<bool, ArchiveError> {
        let (LogError::OffsetLost { shard, .. } | LogError::Damaged { shard, .. }) = error else { return Ok(false) };
        let is_here = |skip: &&LogGap| (skip.log_generation, skip.shard) == (self.log_generation, *shard);
        let skips: Vec<LogGap> = skips.iter().filter(is_here).cloned().collect();
        let Some(buffer) = self.buffers.get_mut(shard).filter(|_| !skips.is_empty()) else { return Ok(false) };
        let log_start = log_start_offset(&self.options.log, &self.options.topic, *shard).await?;
        let Some(gap) = gap_at(buffer.next(), log_start, &skips) else { return Ok(false) };
        // Named before the manifest covers it.
        add_gaps(&self.database, std::slice::from_ref(&gap)).await?;
        buffer
            .pass_to(gap.offset_to, self.clock.monotonic())
            .map_err(|Repeat { due, found }| ArchiveError::OffsetRepeated { shard: shard.0, due, found })?;
        // The fetcher ended with the error, after it had handed over everything that it had read.
        let from = self.buffers.iter().map(|(&shard, buffer)| (shard, buffer.next())).collect();
        self.fetcher = Fetcher::start(&self.options, from)?;
        let LogGap { offset_from, offset_to, decided_by, reason, .. } = gap;
        tracing::warn!(shard = shard.0, offset_from, offset_to, decided_by, reason, "the archive resumes after a gap");
        Ok(true)
    }

    /// Goes on where the log begins now, after it has lost records. Clicks without their verdicts are billed as the
    /// rules at capture say, so this is for verdicts and conversions, and it logs what is to be sent again.
    ///
    /// # Errors
    /// `Log` while the log does not answer.
    pub async fn pass_lost_records(&mut self, shard: ShardId) -> Result<(), ArchiveError> {
        assert_ne!(self.options.stream, ArchivedStream::Clicks, "clicks are passed only by an operator's word");
        let log_start = log_start_offset(&self.options.log, &self.options.topic, shard).await?;
        let Some(buffer) = self.buffers.get_mut(&shard) else { return Ok(()) };
        let (partition, lost_from) = (shard.0, buffer.next());
        buffer
            .pass_to(log_start, self.clock.monotonic())
            .map_err(|Repeat { due, found }| ArchiveError::OffsetRepeated { shard: shard.0, due, found })?;
        tracing::error!(
            partition,
            lost_from,
            log_start,
            "the log has lost {} before they were archived: send them again, or the nightly run goes on without them",
            self.options.stream.as_str()
        );
        let from = self.buffers.iter().map(|(&shard, buffer)| (shard, buffer.next())).collect();
        self.fetcher = Fetcher::start(&self.options, from)?;
        Ok(())
    }

    async fn ask_log_ends(&self) -> Result<BTreeMap<ShardId, u64>, ArchiveError> {
        end_offsets(&self.options.log, &self.options.topic, self.options.partitions()?).await
    }

    fn take_in(&mut self, taken: usize, reads: &mut Vec<Result<Read, LogError>>) -> Result<(), ArchiveError> {
        if taken == 0 {
            return Err(ArchiveError::FetcherEnded);
        }
        let now = self.clock.monotonic();
        for read in reads.drain(..) {
            let Read { shard, records, next } = read?;
            let Some(buffer) = self.buffers.get_mut(&shard) else { continue };
            let mut records = records.into_iter();
            records
                .try_for_each(|record| buffer.push(record, now))
                .and_then(|()| buffer.pass_to(next, now))
                .map_err(|Repeat { due, found }| ArchiveError::OffsetRepeated { shard: shard.0, due, found })?;
        }
        Ok(())
    }

    async fn flush_due(&mut self) -> Result<(), ArchiveError> {
        let now = self.clock.monotonic();
        let limits = self.options.limits();
        let due: Vec<ShardId> =
            self.buffers.iter().filter(|(_, buffer)| buffer.is_due(&limits, now)).map(|(shard, _)| *shard).collect();
        self.flush(&due).await?;
        while self.buffers.values().map(ShardBuffer::bytes).sum::<usize>() > self.options.buffered_bytes_max {
            let mut largest: Vec<ShardId> = self.buffers.keys().copied().collect();
            largest.sort_by_key(|shard| Reverse(self.buffers[shard].bytes()));
            largest.truncate(self.options.files_at_once);
            self.flush(&largest).await?;
        }
        let oldest = self.buffers.values().map(|buffer| buffer.age(now)).max().unwrap_or_default();
        if let Some(backlog) = &self.metrics.archive_backlog_seconds {
            backlog.set(oldest.as_secs_f64());
        }
        Ok(())
    }

    async fn flush_wanted(&mut self) -> Result<(), ArchiveError> {
        let is_read =
            |(shard, end): (&ShardId, &u64)| self.buffers.get(shard).is_none_or(|buffer| buffer.next() >= *end);
        if self.wanted.as_ref().is_some_and(|wanted| wanted.iter().all(is_read)) {
            self.wanted = None;
            self.flush_all().await?;
        }
        Ok(())
    }

    async fn flush_all(&mut self) -> Result<(), ArchiveError> {
        let filled: Vec<ShardId> =
            self.buffers.iter().filter(|(_, b)| !b.is_empty()).map(|(shard, _)| *shard).collect();
        self.flush(&filled).await
    }

    async fn flush(&mut self, shards: &[ShardId]) -> Result<(), ArchiveError> {
        let ArchiveOptions { stream, partitioner, files_at_once, .. } = self.options;
        let place = Place { stream, log_generation: self.log_generation, partitioner };
        let now_ms = self.clock.now_ms();
        let mut waiting: Vec<Segment> = Vec::new();
        for shard in shards {
            waiting.extend(self.buffers.get_mut(shard).map(|buffer| buffer.take(now_ms)).unwrap_or_default());
        }
        while !waiting.is_empty() {
            let segments: Vec<Segment> = waiting.drain(..files_at_once.min(waiting.len())).collect();
            let (files, records) =
                (segments.len(), segments.iter().map(|segment| segment.records.len()).sum::<usize>());
            write_files(&mut self.session, &self.store, place, &self.withheld, segments).await?;
            self.metrics.archived_records.inc_by(records as u64);
            self.metrics.archive_files.inc_by(files as u64);
        }
        Ok(())
    }
}

async fn stopped(stop: &mut watch::Receiver<bool>) {
    // An error means that the sender is gone, which is an order to stop too.
    let _ = stop.wait_for(|is_stopped| *is_stopped).await;
}
