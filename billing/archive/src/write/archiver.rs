//! Reads: the topic of one stream, or the shards of some groups in it, from where the manifest ends. Writes: a file,
//! durably; then its manifest row. Promises: a shard has one archiver at a time, fenced by PostgreSQL; the records held
//! are bounded by [`ArchiveOptions::buffered_bytes_max`]; unreadable offsets are skipped only by an operator's
//! decision. On restart: nothing to recover; it resumes at the end of the manifest.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use clicktally_database::billing::archivers::archivers;
use clicktally_database::billing::manifest::archived_offsets_of;
use clicktally_database::billing::{ArchivedStream, LogGap, add_gaps, take_generation};
use clicktally_database::notifications::{Channel, Listener};
use clicktally_database::{Database, LockSession};
use clicktally_proto::click_log::LogError;
use clicktally_proto::clock::Clock;
use clicktally_proto::identity::shard_key::ShardId;
use futures::future::RemoteHandle;
use futures::stream::FuturesOrdered;
use futures::{FutureExt, StreamExt};
use tokio::sync::watch;

use super::buffer::{Repeat, ShardBuffer};
use super::cursor::Read;
use super::fetcher::Fetcher;
use super::gap::gap_at;
use super::offsets::{end_offsets_of, log_start_offset};
use super::options::ArchiveOptions;
use super::pipeline::Pipeline;
use super::share::due_groups;
use super::write_file::Withheld;
use crate::error::ArchiveError;
use crate::metrics::ArchiveMetrics;
use crate::off_thread::spawned;
use crate::store::ArchiveStore;

/// How often the age of the buffers is checked.
const AGE_CHECK_EVERY: Duration = Duration::from_millis(250);
/// How often an archiver checks that it still holds its lock, and which groups it should archive. An idle archiver
/// makes no commit that would reveal a lost lock.
const DUTY_CHECK_EVERY: Duration = Duration::from_secs(1);

/// Why [`Archiver::run`] has returned. Everything that it had read is in the manifest.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RunEnd {
    Stopped,
    /// Another archiver has started or stopped. Take groups again with [`Archiver::into_session`].
    ShareChanged,
}

pub struct Archiver {
    options: ArchiveOptions,
    /// Declared before the session, so that on drop its uploads are cancelled before the lock is released.
    pipeline: Pipeline,
    /// Holds the lock for as long as it lives; every commit goes through it.
    session: LockSession,
    database: Database,
    requests: Listener,
    fetcher: Fetcher,
    /// Which generation of the topic is read.
    log_generation: u32,
    buffers: BTreeMap<ShardId, ShardBuffer>,
    /// End offsets (exclusive) that a flush request is waiting for. A shard is flushed once it has been read that far.
    wanted: BTreeMap<ShardId, u64>,
    clock: Arc<dyn Clock>,
    metrics: ArchiveMetrics,
}

impl Archiver {
    /// Starts an archiver at the end of the manifest. The session owns the lock of the stream or the locks of its
    /// groups, so no other archiver writes these shards.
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
        let shards = options.shards()?;
        let partitions = shards.len();
        let from: BTreeMap<ShardId, u64> =
            shards.iter().map(|&shard| (shard, archived.get(&shard).copied().unwrap_or(0))).collect();
        // Flush up to the current end offsets, in case a flush request arrived while the groups had no archiver. The
        // waiting caller does not repeat its request while other archivers commit files.
        let wanted = match options.groups {
            Some(_) => end_offsets_of(&options.log, &options.topic, shards).await?,
            None => BTreeMap::new(),
        };
        let buffers = from.iter().map(|(&shard, &next)| (shard, ShardBuffer::new(shard, next))).collect();
        let fetcher = Fetcher::start(&options, from)?;
        let stream = options.stream.as_str();
        tracing::info!(
            stream,
            partitions,
            log_generation,
            "the archiver acquired the lock and resumes from the manifest"
        );
        let withheld = Withheld::new(database, options.truncates_addresses);
        Ok(Archiver {
            pipeline: Pipeline::new(&options, log_generation, store, withheld, metrics.clone()),
            options,
            session,
            database: database.clone(),
            requests,
            fetcher,
            log_generation,
            buffers,
            wanted,
            clock,
            metrics,
        })
    }

    /// Archives until `stop` turns true (or its sender is gone) or its share of the groups changes, then writes out
    /// what it holds.
    ///
    /// # Errors
    /// After an error with a [`LogError::unreadable_shard`], call this again: the other shards go on. The error recurs
    /// until the log is repaired or [`Archiver::pass_gap`] skips the gap. After any other error, start another
    /// archiver.
    #[clicktally_proto::boxed]
    pub async fn run(&mut self, stop: watch::Receiver<bool>) -> Result<RunEnd, ArchiveError> {
        let ended = self.archive(stop).await;
        // Reset the backlog gauge: another node may take over, and the alert uses the maximum over all nodes.
        self.show_backlog(Duration::ZERO);
        ended
    }

    /// The session still holds its locks.
    pub fn into_session(self) -> LockSession {
        self.session
    }

    async fn archive(&mut self, mut stop: watch::Receiver<bool>) -> Result<RunEnd, ArchiveError> {
        let mut age_check = tokio::time::interval(AGE_CHECK_EVERY);
        age_check.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        let mut duty_check = tokio::time::interval(DUTY_CHECK_EVERY);
        duty_check.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        let mut reads = Vec::new();
        // End offsets are fetched in the background, because Kafka returns them one shard at a time. So frequent flush
        // requests do not delay files.
        let mut asking: FuturesOrdered<RemoteHandle<Result<_, ArchiveError>>> = FuturesOrdered::new();
        let end = loop {
            self.start_files().await?;
            let has_room = self.options.limits().has_room(&self.buffers);
            tokio::select! {
                taken = self.fetcher.next(&mut reads), if has_room => self.take_in(taken, &mut reads).await?,
                finished = self.pipeline.finished() => self.pipeline.advance(finished?, &mut self.session).await?,
                _ = age_check.tick() => {}
                _ = duty_check.tick() => {
                    if self.has_share_changed().await? {
                        break RunEnd::ShareChanged;
                    }
                }
                request = self.requests.next(), if asking.is_empty() => {
                    request?;
                    // One answer serves all requests so far.
                    while self.requests.next().now_or_never().transpose()?.is_some() {}
                    let ArchiveOptions { log, topic, .. } = self.options.clone();
                    let shards = self.options.shards()?;
                    asking.push_back(spawned(async move { end_offsets_of(&log, &topic, shards).await }));
                }
                Some(ends) = asking.next() => self.wanted = ends?,
                () = stopped(&mut stop) => break RunEnd::Stopped,
            }
        };
        self.wanted = self.read_to();
        self.finish_files().await?;
        Ok(end)
    }

    /// Archives exactly as [`Archiver::run`] does, until each of its shards in `ends` is archived up to there
    /// (exclusive).
    #[clicktally_proto::boxed]
    pub async fn archive_until(&mut self, ends: &BTreeMap<ShardId, u64>) -> Result<(), ArchiveError> {
        let mut reads = Vec::new();
        self.wanted.clone_from(ends);
        loop {
            self.start_files().await?;
            if ends.iter().all(|(shard, end)| self.buffers.get(shard).is_none_or(|buffer| buffer.taken_to() >= *end)) {
                return self.finish_files().await;
            }
            let has_room = self.options.limits().has_room(&self.buffers);
            tokio::select! {
                taken = self.fetcher.next(&mut reads), if has_room => self.take_in(taken, &mut reads).await?,
                finished = self.pipeline.finished() => self.pipeline.advance(finished?, &mut self.session).await?,
            }
        }
    }

    /// Skips unreadable offsets after a log error, if an operator has let the stream skip them. Returns false if no
    /// such decision covers the gap. `skips` may include other shards.
    ///
    /// # Errors
    /// `Log` while the log does not answer; `Database`.
    #[clicktally_proto::boxed]
    pub async fn pass_gap(&mut self, error: &LogError, skips: &[LogGap]) -> Result<bool, ArchiveError> {
        let Some(shard) = &error.unreadable_shard() else { return Ok(false) };
        let is_here = |skip: &&LogGap| (skip.log_generation, skip.shard) == (self.log_generation, *shard);
        let skips: Vec<LogGap> = skips.iter().filter(is_here).cloned().collect();
        let Some(buffer) = self.buffers.get_mut(shard).filter(|_| !skips.is_empty()) else { return Ok(false) };
        let log_start = log_start_offset(&self.options.log, &self.options.topic, *shard).await?;
        let Some(gap) = gap_at(buffer.next(), log_start, &skips) else { return Ok(false) };
        // Record the gap before a manifest row covers its offsets.
        add_gaps(&self.database, std::slice::from_ref(&gap)).await?;
        buffer
            .pass_to(gap.offset_to, self.clock.monotonic())
            .map_err(|Repeat { due, found }| ArchiveError::OffsetRepeated { shard: shard.0, due, found })?;
        // The new fetcher reads again what the previous one had not handed over.
        self.fetcher = Fetcher::start(&self.options, self.read_to())?;
        let LogGap { offset_from, offset_to, decided_by, reason, .. } = gap;
        tracing::warn!(shard = shard.0, offset_from, offset_to, decided_by, reason, "the archive resumes after a gap");
        Ok(true)
    }

    /// Resumes at the log's first offset after Kafka has lost records, and logs which records must be sent again. This
    /// is only for verdicts and conversions: a click without its verdict is still billed, by the rules applied at
    /// capture.
    ///
    /// # Errors
    /// `Log` while the log does not answer.
    #[clicktally_proto::boxed]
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
        self.fetcher = Fetcher::start(&self.options, self.read_to())?;
        Ok(())
    }

    /// The next offset due of each shard.
    fn read_to(&self) -> BTreeMap<ShardId, u64> {
        self.buffers.iter().map(|(&shard, buffer)| (shard, buffer.next())).collect()
    }

    /// Whether this archiver's share of the groups has changed. Fails if the session, and with it the lock, is gone.
    async fn has_share_changed(&mut self) -> Result<bool, ArchiveError> {
        let Some(held) = &self.options.groups else {
            self.session.require_held().await?;
            return Ok(false);
        };
        Ok(due_groups(&archivers(&mut self.session).await?, self.options.partitioner) != *held)
    }

    async fn take_in(&mut self, taken: usize, reads: &mut Vec<Result<Read, LogError>>) -> Result<(), ArchiveError> {
        if taken == 0 {
            return Err(ArchiveError::FetcherEnded);
        }
        let now = self.clock.monotonic();
        for read in std::mem::take(reads) {
            let Read { shard, records, next } = match read {
                Ok(read) => read,
                Err(error) => {
                    // The caller may repair the manifest before it goes on, so no file is left half written.
                    self.finish_files().await?;
                    return Err(error.into());
                }
            };
            let Some(buffer) = self.buffers.get_mut(&shard) else { continue };
            let mut records = records.into_iter();
            records
                .try_for_each(|record| buffer.push(record, now))
                .and_then(|()| buffer.pass_to(next, now))
                .map_err(|Repeat { due, found }| ArchiveError::OffsetRepeated { shard: shard.0, due, found })?;
        }
        Ok(())
    }

    /// Hands the buffers that are due to the pipeline, as far as it has room.
    async fn start_files(&mut self) -> Result<(), ArchiveError> {
        let (limits, now) = (self.options.limits(), self.clock.monotonic());
        while self.pipeline.has_room() {
            let due = limits.next_due(&self.buffers, &self.wanted, now);
            let Some(buffer) = due.and_then(|shard| self.buffers.get_mut(&shard)) else { break };
            let read_at = now.saturating_sub(buffer.age(now));
            self.pipeline.push(buffer.take(self.clock.now_ms()), read_at);
        }
        self.show_backlog(self.buffers.values().map(|buffer| buffer.age(now)).fold(self.pipeline.age(now), Ord::max));
        self.pipeline.start_encoding().await
    }

    /// Commits every file that is begun or due, and reads nothing meanwhile.
    async fn finish_files(&mut self) -> Result<(), ArchiveError> {
        self.start_files().await?;
        while !self.pipeline.is_empty() {
            // Wake up periodically, so that the backlog gauge keeps growing while an upload hangs.
            let waited = tokio::time::timeout(AGE_CHECK_EVERY, self.pipeline.finished()).await;
            if let Ok(finished) = waited {
                self.pipeline.advance(finished?, &mut self.session).await?;
            }
            self.start_files().await?;
        }
        Ok(())
    }

    fn show_backlog(&self, oldest: Duration) {
        if let Some(backlog) = &self.metrics.archive_backlog_seconds {
            backlog.set(oldest.as_secs_f64());
        }
    }
}

async fn stopped(stop: &mut watch::Receiver<bool>) {
    // An error means that the sender is gone, which is an order to stop too.
    let _ = stop.wait_for(|is_stopped| *is_stopped).await;
}
