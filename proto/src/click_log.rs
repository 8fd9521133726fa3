//! The Log seam: what the counting path needs of the raw log, independent of any broker's client.
//!
//! In production this is Apache Kafka, through the adapter in the crate `clicktally-kafka`. The names of the topics are
//! part of the public contract.

use thiserror::Error;

use crate::event_time::UnixMillis;
use crate::identity::log_id::LogId;
use crate::identity::shard_key::ShardId;
use crate::next_move::{Failure, NextMove};

pub const RAW_CLICKS: &str = "raw_clicks";
pub const WINDOW_COUNTS: &str = "window_counts";
pub const LATE_CLICKS: &str = "late_clicks";
pub const QUARANTINE: &str = "quarantine";
pub const VERDICTS: &str = "verdicts";
/// The archive reads each of them. Any number would do, as long as it stays.
pub const VERDICT_PARTITIONS: u16 = 4;
/// Carries nothing: the log's stamp on a record is its answer to the question for its time.
pub const LOG_CLOCK: &str = "log_clock";

/// One record of the raw log, borrowed from the reader's buffer.
#[derive(Debug, Clone, Copy)]
pub struct LogRecord<'a> {
    pub offset: u64,
    /// When the log accepted the record (log-append time).
    pub arrival_ms: UnixMillis,
    /// A record that is too long for every decoder comes cut off, behind one byte more than
    /// [`RECORD_BYTES_MAX`](crate::click::record::RECORD_BYTES_MAX), or as an empty one.
    pub value: &'a [u8],
}

/// Causes are text, because one failed request to a broker is copied to every shard that waits for it.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum LogError {
    #[error("the log is unreachable: {0}")]
    Unavailable(String),
    /// The log no longer holds the offset asked for, or never did. Skipping it would lose clicks.
    #[error(
        "shard {number} needs offset {offset}, which the log does not hold: {detail}; a node resumes automatically if \
         the archive has every record up to the log's beginning; restore the brokers' disks, or skip the lost \
         offsets: `clicktally cluster skip {number} OFFSET --by WHO --reason TEXT`; if the log has lost its end, \
         `clicktally cluster resume --by WHO --reason TEXT` does so for all shards",
        number = .shard.0
    )]
    OffsetLost { shard: ShardId, offset: u64, detail: String },
    /// The broker sends the same damaged records each time. Skipping them would lose clicks.
    #[error(
        "{RAW_CLICKS}, partition {number}: what the broker sends from offset {offset} on is damaged, also when it is \
         read again: {detail}; let a broker with an undamaged copy lead the partition, then restart this node; if \
         there is no such copy, skip the damaged offsets: `clicktally cluster skip {number} OFFSET --by WHO --reason \
         TEXT`",
        number = .shard.0
    )]
    Damaged { shard: ShardId, offset: u64, detail: String },
    /// The topic was deleted and made again, or the brokers lost it. Its offsets name other records.
    #[error(
        "topic {RAW_CLICKS} now has the id {found}, and what is counted so far comes from the topic with the id \
         {counted}: it was deleted and recreated, so the same offsets hold other clicks; restore the brokers' disks \
         with the previous topic, then restart this node; if they are lost, count the new topic from its beginning: \
         `clicktally cluster adopt-log --by WHO --reason TEXT`"
    )]
    OtherLog { counted: LogId, found: LogId },
    /// The same call fails again until an operator acts.
    #[error("the log refused: {0}")]
    Fatal(String),
}

impl Failure for LogError {
    fn next_move(&self) -> NextMove {
        LogError::next_move(self)
    }
}

impl LogError {
    /// Compares the topic that was counted with the one that the log has now. `None`: offsets mean what they meant.
    pub fn of_other_log(counted: LogId, found: LogId) -> Option<LogError> {
        (counted != found).then_some(LogError::OtherLog { counted, found })
    }

    /// The shard whose records are lost or damaged. `None`: the error concerns the whole log.
    pub fn unreadable_shard(&self) -> Option<ShardId> {
        match self {
            LogError::OffsetLost { shard, .. } | LogError::Damaged { shard, .. } => Some(*shard),
            LogError::Unavailable(_) | LogError::OtherLog { .. } | LogError::Fatal(_) => None,
        }
    }

    /// Never [`NextMove::Reject`]: whatever the log refuses, going on without it would lose clicks or counts.
    pub fn next_move(&self) -> NextMove {
        match self {
            LogError::Unavailable(_) => NextMove::Retry,
            LogError::OffsetLost { .. } | LogError::Damaged { .. } | LogError::OtherLog { .. } | LogError::Fatal(_) => {
                NextMove::Halt
            }
        }
    }
}

/// Reads one partition in order, from the offset at which it was opened. A reader that is not drained holds the fetcher
/// back.
///
/// Only committed records are readable. The markers of transactions, the records of aborted ones and compaction leave
/// holes in the offsets, also at the end of a partition. A hole is no loss: the log reports a loss by an error.
pub trait ShardReader: Send {
    /// Hands over at most `records_max` records that have arrived, and returns how many. Never waits.
    ///
    /// # Errors
    /// After an error every later call fails with the same error. Open another reader at the offset due, so that no
    /// record is skipped.
    fn drain(&mut self, records_max: usize, take: &mut dyn FnMut(LogRecord<'_>)) -> Result<usize, LogError>;

    /// The next offset due: every readable record below it was handed over. It may lie beyond the last record's
    /// successor, because readers pass holes as well. It never goes back.
    fn position(&self) -> u64;
}

/// Opens readers and writes to topics. Calls may block on the network, so shells make them off the counting threads.
#[async_trait::async_trait]
pub trait ClickLog: Send + Sync {
    /// `log`: the topic in which `from` was counted. The reader fails with [`LogError::OtherLog`] if the brokers have
    /// another one. `None`: the one that this process found first.
    fn open(&self, shard: ShardId, from: u64, log: Option<LogId>) -> Result<Box<dyn ShardReader>, LogError>;

    /// Like [`ClickLog::open`], but what the log has deleted is never read from elsewhere.
    fn open_bare(&self, shard: ShardId, from: u64, log: Option<LogId>) -> Result<Box<dyn ShardReader>, LogError> {
        self.open(shard, from, log)
    }

    /// The id of the raw topic, as the log answers now. `None`: its brokers give topics no ids (Kafka before 2.8).
    async fn log_id(&self) -> Result<Option<LogId>, LogError>;

    /// Repairs a partition that has lost its end, below which `known_end` was counted or archived. Readers never return
    /// to those offsets, so the records that arrived at them after `counted_by_ms` are written again at the end. Returns
    /// how many. A repeat writes duplicates, which count once.
    async fn refill(
        &self,
        _topic: &'static str,
        _shard: ShardId,
        _known_end: u64,
        _counted_by_ms: UnixMillis,
    ) -> Result<u64, LogError> {
        Ok(0)
    }

    /// The end of what is readable in the shard, as the log answers now: the first offset of an open transaction, or
    /// the high watermark.
    async fn end_offset(&self, shard: ShardId) -> Result<u64, LogError>;

    /// The end of what has arrived in the shard, including records that wait for a follower or behind an open
    /// transaction. Only a reader whose position is this offset has proof that no click is missing.
    async fn written_end(&self, shard: ShardId) -> Result<u64, LogError> {
        self.end_offset(shard).await
    }

    /// The log's own time at some moment during the call: the clock that stamps [`LogRecord::arrival_ms`].
    async fn time_ms(&self) -> Result<UnixMillis, LogError>;

    /// Writes records, and returns once all of them are durable (acks=all). Repeating a failed call may duplicate
    /// records.
    async fn publish(&self, records: Vec<OutRecord>) -> Result<(), LogError>;

    /// Like [`ClickLog::publish`] for records of [`RAW_CLICKS`], and cheaper. Even a call that succeeds may have
    /// written a record twice. A click keeps its id, so it is counted once.
    async fn publish_clicks(&self, records: Vec<OutRecord>) -> Result<(), LogError> {
        self.publish_clicks_reporting(records, &|_| ()).await
    }

    /// The same. Before it returns, it may call `on_written` with each partition whose records are durable, so that a
    /// partition without a leader delays no other one.
    async fn publish_clicks_reporting(
        &self,
        records: Vec<OutRecord>,
        _on_written: &(dyn Fn(i32) + Sync),
    ) -> Result<(), LogError> {
        self.publish(records).await
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OutRecord {
    pub topic: &'static str,
    /// `None`: the key's hash decides.
    pub partition: Option<i32>,
    pub key: Vec<u8>,
    pub value: Vec<u8>,
}
