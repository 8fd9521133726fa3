//! [`ClickLog`] on Apache Kafka: one fetcher or consumer for all shards of a node, one durable producer.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use clicktally_proto::click_log::{ClickLog, LOG_CLOCK, LogError, OutRecord, RAW_CLICKS, ShardReader};
use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::identity::log_id::LogId;
use clicktally_proto::identity::shard_key::{Partitioner, ShardId};
use futures::future::join_all;
use rdkafka::Offset;

use super::client_error::log_error;
use super::connection::{DurableProducer, KafkaConnection, QueryClient};
use super::direct::{self, DirectProducer, Pace, SharedTopicId, WrittenEnds};
use super::offsets::{Offsets, REQUEST_TIMEOUT, WrittenOffsets};
use super::partition_readers::{FetchBy, PartitionReaders};
use super::retention::RetentionTurn;
use super::topic_admin::{FoundSettings, TopicAdmin};
use super::topic_readers::TopicReaders;
use super::topics::TopicFault;

/// How often, at most, and how far apart new topics are looked for.
const VISIBLE_ATTEMPTS_MAX: u32 = 300;
const VISIBLE_BACKOFF: Duration = Duration::from_millis(50);
/// Answers with raw records that a node's shards have not counted yet.
const NODE_HELD_BYTES_MAX: usize = 256 * 1024 * 1024;

#[derive(Debug, Clone)]
pub struct KafkaLogSettings {
    pub connection: KafkaConnection,
    pub partitioner: Partitioner,
    /// Copies of each partition for topics made by [`KafkaLog::ensure_topics`]; `None`: see [`TopicAdmin::new`].
    pub replication: Option<i32>,
    pub fetch: FetchBy,
}

pub struct KafkaLog {
    settings: KafkaLogSettings,
    readers: PartitionReaders,
    /// Asks the log questions over connections of its own. A broker answers one connection in order, so on the readers'
    /// connection a question would wait behind a fetch that waits for records.
    queries: Arc<QueryClient>,
    offsets: Offsets,
    written: WrittenOffsets,
    producer: DurableProducer,
    /// `None` where the client library reads, too.
    direct_producer: Option<DirectProducer>,
    topic_id: SharedTopicId,
    admin: TopicAdmin,
    is_foreign: AtomicBool,
}

impl KafkaLog {
    /// Prepares the clients. They connect in the background, so a log that is down now is not an error here.
    pub fn connect(settings: KafkaLogSettings) -> Result<KafkaLog, LogError> {
        let connection = &settings.connection;
        let readers =
            PartitionReaders::start(connection, RAW_CLICKS, settings.fetch, NODE_HELD_BYTES_MAX, Pace::Prompt)?;
        let queries = Arc::new(connection.query_client().map_err(log_error)?);
        let producer = connection.durable_producer().map_err(log_error)?;
        let direct_producer =
            (settings.fetch == FetchBy::Direct).then(|| DirectProducer::new(connection.clone(), RAW_CLICKS));
        let written = WrittenEnds::new(connection.clone(), RAW_CLICKS);
        Ok(KafkaLog {
            written: WrittenOffsets::new(written.map_err(|error| LogError::Fatal(error.to_string()))?),
            admin: TopicAdmin::new(connection.clone(), settings.partitioner, settings.replication),
            settings,
            readers,
            offsets: Offsets::new(&queries),
            queries,
            producer,
            direct_producer,
            topic_id: SharedTopicId::default(),
            is_foreign: AtomicBool::new(false),
        })
    }

    /// While these topics are not the cluster's, no record is published, because nobody would read it.
    pub fn set_foreign(&self, is_foreign: bool) {
        self.is_foreign.store(is_foreign, Ordering::Relaxed);
    }

    fn require_own(&self) -> Result<(), LogError> {
        let reason = "this node's topics are not those of its cluster; its /readyz says more";
        if self.is_foreign.load(Ordering::Relaxed) { Err(LogError::Unavailable(reason.into())) } else { Ok(()) }
    }

    /// `window_counts` is created with this retention, and gets it at each check. With 0, only a new topic gets one:
    /// a week.
    #[must_use]
    pub fn keeping_windows(mut self, days: u16) -> KafkaLog {
        self.admin.window_days = days;
        self
    }

    /// Creates the topics that are missing, and checks that a node can count with them.
    ///
    /// # Errors
    /// [`LogError::Fatal`] if the raw topic has another number of partitions than the cluster has shards, or if a topic
    /// has settings under which clicks would be lost or counts would seem fresh. It names the fix of each.
    #[clicktally_proto::boxed]
    pub async fn ensure_topics(&self) -> Result<(), LogError> {
        if self.admin.create_missing().await? {
            self.until_led().await?;
        }
        // The last stop may have come while the topics had a retention. A running node reports a missing right.
        self.admin.retain_archived_topics(RetentionTurn::default()).await.ok();
        fatal_if_any(self.admin.faults().await?.into_iter().filter(|fault| fault.stops_start))
    }

    /// Checks all that [`KafkaLog::ensure_topics`] does, and also rights and durability.
    ///
    /// # Errors
    /// [`LogError::Fatal`] names each fault and its fix.
    #[clicktally_proto::boxed]
    pub async fn check_topics(&self) -> Result<(), LogError> {
        fatal_if_any(self.admin.faults().await?.into_iter())?;
        self.admin.expire_windows().await
    }

    /// As [`TopicAdmin::settings`].
    #[clicktally_proto::boxed]
    pub async fn topic_settings(&self) -> Result<FoundSettings, LogError> {
        self.admin.settings().await
    }

    /// Every partition of every topic; `None` while a topic is missing.
    #[clicktally_proto::boxed]
    pub async fn partitions(&self) -> Result<Option<Vec<(&'static str, i32)>>, LogError> {
        self.admin.partitions().await
    }

    /// The first offset that the shard's partition still has.
    #[clicktally_proto::boxed]
    pub async fn start_offset(&self, shard: ShardId) -> Result<u64, LogError> {
        self.offsets.start((RAW_CLICKS, shard.partition())).await
    }

    /// [`ClickLog::written_end`] of every shard, by one request to each broker. Callers do not share it.
    #[clicktally_proto::boxed]
    pub async fn written_ends(&self) -> Result<Vec<u64>, LogError> {
        self.written.all(self.settings.partitioner.partitions()).await
    }

    /// Readers of a topic that do not get in the way of the shards' own.
    pub fn topic_readers(&self, topic: &'static str) -> Result<TopicReaders, LogError> {
        self.topic_readers_holding(topic, 0, Pace::Prompt)
    }

    pub fn partitioner(&self) -> Partitioner {
        self.settings.partitioner
    }

    /// The same with room for more fetched bytes, for a caller whose readers wait for one another.
    pub fn topic_readers_holding(
        &self,
        topic: &'static str,
        held_bytes_max: usize,
        pace: Pace,
    ) -> Result<TopicReaders, LogError> {
        let KafkaLogSettings { connection, fetch, .. } = &self.settings;
        TopicReaders::start(connection, topic, *fetch, self.offsets.clone(), held_bytes_max, pace)
    }

    /// What the direct producer hands back goes through the client library, each partition by itself.
    async fn write_clicks(&self, records: Vec<OutRecord>, on_written: &(dyn Fn(i32) + Sync)) -> Result<(), LogError> {
        let partitions: BTreeSet<i32> = records.iter().filter_map(|record| record.partition).collect();
        let records = match &self.direct_producer {
            Some(producer) => producer.write(records).await?,
            None => records,
        };
        let mut left: BTreeMap<Option<i32>, Vec<OutRecord>> = BTreeMap::new();
        for record in records {
            left.entry(record.partition).or_default().push(record);
        }
        partitions.into_iter().filter(|partition| !left.contains_key(&Some(*partition))).for_each(on_written);
        let mut writes = Vec::new();
        for (partition, records) in left {
            writes.push(async move {
                self.producer.write(&records).await?;
                partition.into_iter().for_each(on_written);
                Ok::<(), LogError>(())
            });
        }
        join_all(writes).await.into_iter().collect()
    }

    /// A broker may not know yet what its controller has just created, and a known partition may have no leader yet.
    async fn until_led(&self) -> Result<(), LogError> {
        for _ in 0..VISIBLE_ATTEMPTS_MAX {
            if let Some(partitions) = self.admin.partitions().await?
                && self
                    .queries
                    .off_thread(move |queries| queries.list_offsets(&partitions, Offset::End, REQUEST_TIMEOUT))
                    .await
                    .is_ok()
            {
                return Ok(());
            }
            tokio::time::sleep(VISIBLE_BACKOFF).await;
        }
        Err(LogError::Unavailable("the new topics are not visible yet".into()))
    }
}

fn fatal_if_any(faults: impl Iterator<Item = TopicFault>) -> Result<(), LogError> {
    let texts: Vec<String> = faults.map(|fault| fault.text).collect();
    if texts.is_empty() { Ok(()) } else { Err(LogError::Fatal(texts.join("; "))) }
}

#[async_trait::async_trait]
impl ClickLog for KafkaLog {
    async fn refill(
        &self,
        topic: &'static str,
        shard: ShardId,
        known_end: u64,
        counted_by_ms: UnixMillis,
    ) -> Result<u64, LogError> {
        crate::refill::refill(self, (topic, self.topic_readers(topic)?), shard, known_end, counted_by_ms).await
    }

    fn open(&self, shard: ShardId, from: u64, log: Option<LogId>) -> Result<Box<dyn ShardReader>, LogError> {
        self.readers.open(shard, from, log)
    }

    async fn log_id(&self) -> Result<Option<LogId>, LogError> {
        self.topic_id.ask(direct::topic_id(&self.settings.connection, RAW_CLICKS)).await
    }

    async fn end_offset(&self, shard: ShardId) -> Result<u64, LogError> {
        self.offsets.end((RAW_CLICKS, shard.partition())).await
    }

    async fn written_end(&self, shard: ShardId) -> Result<u64, LogError> {
        let end = self.written.end((RAW_CLICKS, shard.partition())).await?;
        // The answer proves a shard complete only if its reader has come as far.
        self.readers.fetch_to(shard, end).await;
        Ok(end)
    }

    async fn time_ms(&self) -> Result<UnixMillis, LogError> {
        let question = OutRecord { topic: LOG_CLOCK, partition: Some(0), key: Vec::new(), value: Vec::new() };
        self.producer.stamp(&question).await
    }

    async fn publish(&self, records: Vec<OutRecord>) -> Result<(), LogError> {
        self.require_own()?;
        self.producer.write(&records).await
    }

    async fn publish_clicks_reporting(
        &self,
        records: Vec<OutRecord>,
        on_written: &(dyn Fn(i32) + Sync),
    ) -> Result<(), LogError> {
        self.require_own()?;
        let by_leader = match &self.direct_producer {
            Some(producer) => producer.by_leader(records),
            None => vec![records],
        };
        let mut writes = Vec::new();
        for records in by_leader {
            writes.push(self.write_clicks(records, on_written));
        }
        join_all(writes).await.into_iter().collect()
    }
}
