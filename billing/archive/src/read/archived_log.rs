//! A node's Kafka log, with the archive as a fallback. If retention has deleted records that a shard has not read, the
//! shard reads them from the archive, and then continues in Kafka.
//!
//! 1. A reader that meets a lost offset ends, and notes the loss. Its shard starts again from replicated state.
//! 2. The next reader of that shard asks where the log begins. Everything before comes from the archive.
//! 3. If the archive lacks an offset, or the log ends before the shard's offset, the shard halts as it does without an
//!    archive.
//!
//! A shard that has lost no records never reads the archive.

use std::collections::BTreeMap;
use std::sync::{Arc, LazyLock};

use clicktally_database::Database;
use clicktally_kafka::KafkaLog;
use clicktally_metrics::{FIXED, registered};
use clicktally_proto::click_log::{ClickLog, LogError, LogRecord, OutRecord, ShardReader};
use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::identity::log_id::LogId;
use clicktally_proto::identity::shard_key::ShardId;
use clicktally_proto::next_move::NextMove;
use parking_lot::Mutex;
use prometheus::IntCounter;
use tokio::runtime::Handle;

use super::archived_records::ArchivedRecords;
use crate::error::ArchiveError;
use crate::store::ArchiveStore;

static RESTORED: LazyLock<IntCounter> = LazyLock::new(|| {
    let help = "Offsets of the raw log that shards of this node read from the archive, because Kafka had lost them";
    registered(IntCounter::new("clicktally_archive_restored_offsets_total", help).expect(FIXED))
});

/// For each shard, the lost-offset error that its reader hit, kept until the next reader has handled it.
type Losses = Arc<Mutex<BTreeMap<ShardId, LogError>>>;

pub struct ArchivedLog {
    log: Arc<KafkaLog>,
    database: Database,
    /// A folder or a bucket. It is opened when it is needed.
    location: String,
    losses: Losses,
    /// The runtime on which `open` blocks. That is safe, because readers are opened on threads that may block.
    runtime: Handle,
}

impl ArchivedLog {
    /// Call it on the runtime that is to read the archive.
    pub fn new(log: Arc<KafkaLog>, database: Database, location: String) -> ArchivedLog {
        ArchivedLog { log, database, location, losses: Losses::default(), runtime: Handle::current() }
    }

    async fn restore(
        &self,
        shard: ShardId,
        from: u64,
        log: Option<LogId>,
        loss: LogError,
    ) -> Result<Box<dyn ShardReader>, LogError> {
        let start = self.log.start_offset(shard).await?;
        if from >= start {
            // Retention did not delete this offset: it is beyond the log's end.
            return Err(loss);
        }
        let archived = async {
            let store = ArchiveStore::open_own(&self.location, &self.database).await?;
            ArchivedRecords::open(&self.database, store, log, shard, from..start).await
        };
        let archived = archived.await.map_err(|error: ArchiveError| match error.next_move() {
            NextMove::Retry => LogError::Unavailable(format!("the archive is needed, and cannot be read: {error}")),
            NextMove::Reject | NextMove::Halt => {
                let detail = format!("it begins at offset {start}, and {error}");
                LogError::OffsetLost { shard, offset: from, detail }
            }
        })?;
        let log = self.log.open(shard, start, log)?;
        tracing::warn!(
            shard = shard.0,
            from,
            to = start,
            "the log has lost these offsets: counting them from the archive"
        );
        RESTORED.inc_by(start - from);
        Ok(Box::new(ContinuedReader { archived: Some(archived), log }))
    }
}

#[async_trait::async_trait]
impl ClickLog for ArchivedLog {
    fn open(&self, shard: ShardId, from: u64, log: Option<LogId>) -> Result<Box<dyn ShardReader>, LogError> {
        let loss = self.losses.lock().get(&shard).cloned();
        let inner = match loss {
            None => self.log.open(shard, from, log)?,
            Some(loss) => {
                let restored = self.runtime.block_on(self.restore(shard, from, log, loss));
                if restored.as_ref().err().is_none_or(|error| error.next_move() != NextMove::Retry) {
                    self.losses.lock().remove(&shard);
                }
                restored?
            }
        };
        Ok(Box::new(LossNoter { inner, shard, losses: Arc::clone(&self.losses) }))
    }

    fn open_bare(&self, shard: ShardId, from: u64, log: Option<LogId>) -> Result<Box<dyn ShardReader>, LogError> {
        self.log.open_bare(shard, from, log)
    }

    async fn log_id(&self) -> Result<Option<LogId>, LogError> {
        self.log.log_id().await
    }

    async fn written_end(&self, shard: ShardId) -> Result<u64, LogError> {
        self.log.written_end(shard).await
    }

    async fn end_offset(&self, shard: ShardId) -> Result<u64, LogError> {
        self.log.end_offset(shard).await
    }

    async fn time_ms(&self) -> Result<UnixMillis, LogError> {
        self.log.time_ms().await
    }

    async fn publish(&self, records: Vec<OutRecord>) -> Result<(), LogError> {
        self.log.publish(records).await
    }

    async fn publish_clicks_reporting(
        &self,
        records: Vec<OutRecord>,
        on_written: &(dyn Fn(i32) + Sync),
    ) -> Result<(), LogError> {
        self.log.publish_clicks_reporting(records, on_written).await
    }
}

/// A reader that records a lost offset and reports it as transient, so that its shard restarts and reads from the
/// archive.
struct LossNoter {
    inner: Box<dyn ShardReader>,
    shard: ShardId,
    losses: Losses,
}

impl ShardReader for LossNoter {
    fn drain(&mut self, records_max: usize, take: &mut dyn FnMut(LogRecord<'_>)) -> Result<usize, LogError> {
        let drained = self.inner.drain(records_max, take);
        let Err(loss @ LogError::OffsetLost { .. }) = drained else { return drained };
        let passing = LogError::Unavailable(format!("{loss}; looking for it in the archive"));
        self.losses.lock().insert(self.shard, loss);
        Err(passing)
    }

    fn position(&self) -> u64 {
        self.inner.position()
    }
}

/// The archive up to where the log begins, then the log.
struct ContinuedReader {
    archived: Option<ArchivedRecords>,
    log: Box<dyn ShardReader>,
}

impl ShardReader for ContinuedReader {
    fn drain(&mut self, records_max: usize, take: &mut dyn FnMut(LogRecord<'_>)) -> Result<usize, LogError> {
        let Some(archived) = &mut self.archived else { return self.log.drain(records_max, take) };
        let taken = archived.drain(records_max, take)?;
        if archived.is_at_end() {
            self.archived = None;
        }
        Ok(taken)
    }

    fn position(&self) -> u64 {
        self.archived.as_ref().map_or_else(|| self.log.position(), ShardReader::position)
    }
}
