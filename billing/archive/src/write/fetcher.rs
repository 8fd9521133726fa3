//! The archive's own readers of the raw topic: one thread, explicit offsets, nothing committed to the broker.
//!
//! The archive reads with the same code as the stream (`clicktally_kafka::PartitionReaders`), so that both read the
//! same records: the same codecs, and the same committed transactions.
//!
//! A shard with lost or damaged records holds up no other shard. Its error is handed over, and it is tried again later.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use clicktally_kafka::{KafkaConnection, Pace, PartitionReaders, log_error};
use clicktally_proto::click_log::LogError;
use clicktally_proto::clock::{Clock, SystemClock};
use clicktally_proto::identity::shard_key::ShardId;
use rdkafka::consumer::Consumer;
use tokio::sync::mpsc;

use super::cursor::{Open, Read, ShardCursor};
use super::options::ArchiveOptions;
use crate::error::ArchiveError;

/// Maximum number of reads queued for the archiver. While the queue is full, the thread blocks and fetching stops.
const QUEUE_READS_MAX: usize = 16;
/// Size limit of the fetched Kafka responses that the thread has not parsed yet.
const HELD_BYTES_MAX: usize = 32 << 20;
/// The pause of the thread when no shard has new records. It doubles from the shortest to the longest, which is also
/// how long the thread takes to notice that its fetcher was dropped.
const IDLE_PAUSE_MIN: Duration = Duration::from_millis(20);
const IDLE_PAUSE_MAX: Duration = Duration::from_millis(320);
const BROKER_TIMEOUT: Duration = Duration::from_secs(10);

/// Stops when dropped.
#[derive(Debug)]
pub(super) struct Fetcher {
    reads: mpsc::Receiver<Result<Read, LogError>>,
    is_dropped: Arc<AtomicBool>,
}

impl Fetcher {
    /// Reads every shard of `from` at its offset, in the topic that the options name.
    pub(super) fn start(options: &ArchiveOptions, from: BTreeMap<ShardId, u64>) -> Result<Fetcher, ArchiveError> {
        let readers = PartitionReaders::start(&options.log, &options.topic, options.fetch, HELD_BYTES_MAX, Pace::Bulk)?;
        let log = options.counted.map(|topic| topic.id);
        let (sender, reads) = mpsc::channel(QUEUE_READS_MAX);
        let is_dropped = Arc::new(AtomicBool::new(false));
        let stop = is_dropped.clone();
        std::thread::Builder::new()
            .name("archive-fetch".to_owned())
            .spawn(move || {
                let open = |shard, from| readers.open(shard, from, log);
                if let Err(error) = fetch_all(&open, &from, &sender, &stop) {
                    // The archiver may be gone already. Then no error reaches it.
                    let _ = sender.blocking_send(Err(error));
                }
            })
            .map_err(ArchiveError::FetcherThread)?;
        Ok(Fetcher { reads, is_dropped })
    }

    /// Waits for one read, adds the reads that are already queued, and returns their number; 0 if the thread has ended.
    /// It stops after an error, so a caller that returns the error loses no read. Cancel-safe.
    pub(super) async fn next(&mut self, into: &mut Vec<Result<Read, LogError>>) -> usize {
        into.extend(self.reads.recv().await);
        while into.len() < QUEUE_READS_MAX
            && into.last().is_some_and(Result::is_ok)
            && let Ok(read) = self.reads.try_recv()
        {
            into.push(read);
        }
        into.len()
    }
}

impl Drop for Fetcher {
    fn drop(&mut self) {
        self.is_dropped.store(true, Ordering::Relaxed);
    }
}

/// Reads the shards in turn until the fetcher is dropped, or until an error concerns the whole log.
fn fetch_all(
    open: Open<'_>,
    from: &BTreeMap<ShardId, u64>,
    sender: &mpsc::Sender<Result<Read, LogError>>,
    stop: &AtomicBool,
) -> Result<(), LogError> {
    let mut cursors = Vec::from_iter(from.iter().map(|(&shard, &next)| ShardCursor::new(shard, next)));
    let mut pause = IDLE_PAUSE_MIN;
    while !stop.load(Ordering::Relaxed) {
        let mut is_idle = true;
        for cursor in &mut cursors {
            let read = match cursor.read(open, SystemClock.monotonic()).transpose() {
                None => continue,
                Some(Err(error)) if error.unreadable_shard().is_none() => return Err(error),
                Some(read) => read,
            };
            is_idle = false;
            if sender.blocking_send(read).is_err() {
                return Ok(());
            }
        }
        if is_idle {
            std::thread::sleep(pause);
        }
        pause = if is_idle { (pause * 2).min(IDLE_PAUSE_MAX) } else { IDLE_PAUSE_MIN };
    }
    Ok(())
}

/// Asks the broker for the first offset that the shard's partition still has. Blocks.
pub(super) fn start_offset(log: &KafkaConnection, topic: &str, shard: ShardId) -> Result<u64, ArchiveError> {
    let consumer = log.metadata_reader().map_err(log_error)?;
    let (start, _) =
        consumer.fetch_watermarks(&log.topic(topic), shard.partition(), BROKER_TIMEOUT).map_err(log_error)?;
    u64::try_from(start).map_err(|_| ArchiveError::Overflow("log offset"))
}

/// Asks the broker for the end of what is readable in each shard. Blocks.
pub(super) fn end_offsets(
    log: &KafkaConnection,
    topic: &str,
    shards: impl Iterator<Item = ShardId>,
) -> Result<BTreeMap<ShardId, u64>, ArchiveError> {
    let consumer = log.metadata_reader().map_err(log_error)?;
    shards
        .map(|shard| {
            let (_, end) =
                consumer.fetch_watermarks(&log.topic(topic), shard.partition(), BROKER_TIMEOUT).map_err(log_error)?;
            Ok((shard, u64::try_from(end).map_err(|_| ArchiveError::Overflow("log offset"))?))
        })
        .collect()
}
