//! Reads a topic beside the shards, from an offset or from a time on.

use clicktally_proto::click_log::{LogError, ShardReader};
use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::identity::log_id::LogId;
use clicktally_proto::identity::shard_key::ShardId;

use crate::connection::KafkaConnection;
use crate::direct::{self, Pace};
use crate::offsets::Offsets;
use crate::partition_readers::{FetchBy, PartitionReaders};

/// Answers of the log that no reader has taken apart yet, unless a caller asks for more.
const HELD_BYTES_MAX: usize = 32 << 20;

/// Its partitions are named by the shard with their number.
pub struct TopicReaders {
    connection: KafkaConnection,
    topic: &'static str,
    readers: PartitionReaders,
    offsets: Offsets,
}

impl TopicReaders {
    pub(crate) fn start(
        connection: &KafkaConnection,
        topic: &'static str,
        fetch: FetchBy,
        offsets: Offsets,
        held_bytes_max: usize,
        pace: Pace,
    ) -> Result<TopicReaders, LogError> {
        let readers = PartitionReaders::start(connection, topic, fetch, held_bytes_max.max(HELD_BYTES_MAX), pace)?;
        Ok(TopicReaders { connection: connection.clone(), topic, readers, offsets })
    }

    /// `None`: the brokers give topics no ids.
    #[clicktally_proto::boxed]
    pub async fn topic_id(&self) -> Result<Option<LogId>, LogError> {
        direct::topic_id(&self.connection, self.topic).await
    }

    /// The first offset that the partition still has.
    #[clicktally_proto::boxed]
    pub async fn start_offset(&self, partition: ShardId) -> Result<u64, LogError> {
        self.offsets.start((self.topic, partition.partition())).await
    }

    /// The end of what is readable.
    #[clicktally_proto::boxed]
    pub async fn end_offset(&self, partition: ShardId) -> Result<u64, LogError> {
        self.offsets.end((self.topic, partition.partition())).await
    }

    /// The first offset that arrived at this time or later; the end of the partition if there is none.
    #[clicktally_proto::boxed]
    pub async fn offset_at(&self, partition: ShardId, arrival_ms: UnixMillis) -> Result<u64, LogError> {
        self.offsets.at((self.topic, partition.partition()), arrival_ms).await
    }

    /// One reader of a partition at a time. `log`: as in [`clicktally_proto::click_log::ClickLog::open`].
    pub fn open(&self, partition: ShardId, from: u64, log: Option<LogId>) -> Result<Box<dyn ShardReader>, LogError> {
        self.readers.open(partition, from, log)
    }
}
