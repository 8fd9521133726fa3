//! A log that cannot read some of its records.

use std::ops::Range;
use std::sync::Arc;

use clicktally_kafka::KafkaLog;
use clicktally_proto::click_log::{ClickLog, LogError, LogRecord, OutRecord, ShardReader};
use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::identity::log_id::LogId;
use clicktally_proto::identity::shard_key::ShardId;

/// The log, with damaged records in one shard.
pub(super) struct DamagedLog {
    pub(super) log: Arc<KafkaLog>,
    pub(super) shard: ShardId,
    pub(super) damaged: Range<u64>,
}

#[async_trait::async_trait]
impl ClickLog for DamagedLog {
    fn open(&self, shard: ShardId, from: u64, log: Option<LogId>) -> Result<Box<dyn ShardReader>, LogError> {
        let damaged = if shard == self.shard { self.damaged.clone() } else { 0..0 };
        Ok(Box::new(DamagedReader { reader: self.log.open(shard, from, log)?, shard, damaged }))
    }
    async fn log_id(&self) -> Result<Option<LogId>, LogError> {
        self.log.log_id().await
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
}

pub(super) struct DamagedReader {
    pub(super) reader: Box<dyn ShardReader>,
    pub(super) shard: ShardId,
    pub(super) damaged: Range<u64>,
}

impl ShardReader for DamagedReader {
    fn drain(&mut self, records_max: usize, take: &mut dyn FnMut(LogRecord<'_>)) -> Result<usize, LogError> {
        let offset = self.reader.position();
        if self.damaged.contains(&offset) {
            return Err(LogError::Damaged { shard: self.shard, offset, detail: "its checksum is wrong".to_owned() });
        }
        let whole = usize::try_from(self.damaged.start.saturating_sub(offset)).unwrap();
        self.reader.drain(if whole == 0 { records_max } else { records_max.min(whole) }, take)
    }
    fn position(&self) -> u64 {
        self.reader.position()
    }
}
