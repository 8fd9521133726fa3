//! [`ClickLog`] on Apache Kafka: one fetcher or consumer for all shards of a node, one durable producer.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use clicktally_proto::click_log::{ClickLog, LOG_CLOCK, LogError, OutRecord, RAW_CLICKS, ShardReader};
use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::identity::log_id::LogId;
use clicktally_proto::identity::shard_key::{Partitioner, ShardId};
use parking_lot::Mutex;
use rdkafka::Offset;
use rdkafka::admin::{AdminClient, AdminOptions, ResourceSpecifier};
use rdkafka::client::DefaultClientContext;
use rdkafka::consumer::Consumer;
use rdkafka::error::RDKafkaErrorCode;
use rdkafka::metadata::MetadataTopic;
use rdkafka::util::Timeout;

use super::client_error::log_error;
use super::connection::{Destination, DurableProducer, KafkaConnection, QueryClient};
use super::direct::{self, DirectProducer, SharedTopicId};
use super::offsets::{Offsets, list_offsets};
use super::partition_readers::{FetchBy, PartitionReaders};
use super::topic_readers::TopicReaders;
use super::topics::{self, TopicSpec};

const ADMIN_TIMEOUT: Duration = Duration::from_secs(30);
/// How often, at most, and how far apart new topics are looked for.
const VISIBLE_ATTEMPTS_MAX: u32 = 300;
const VISIBLE_BACKOFF: Duration = Duration::from_millis(50);
/// Answers with raw records that a node's shards have not counted yet.
const NODE_HELD_BYTES_MAX: usize = 256 * 1024 * 1024;

#[derive(Debug, Clone)]
pub struct KafkaLogSettings {
    pub connection: KafkaConnection,
    pub partitioner: Partitioner,
    /// Copies of each partition for topics made by [`KafkaLog::ensure_topics`]; `None`: the brokers' default.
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
    producer: DurableProducer,
    /// `None` where the client library reads, too.
    direct_producer: Option<DirectProducer>,
    topic_id: SharedTopicId,
    /// Reads the settings of topics. It is kept for as long as it gets answers.
    admin: Mutex<Option<AdminClient<DefaultClientContext>>>,
}

/// The settings of each topic as the brokers have them, by the name of the topic and of the setting.
pub type FoundSettings = BTreeMap<&'static str, BTreeMap<String, String>>;

impl KafkaLog {
    /// Prepares the clients. They connect in the background, so a log that is down now is not an error here.
    pub fn connect(settings: KafkaLogSettings) -> Result<KafkaLog, LogError> {
        let connection = &settings.connection;
        let readers = PartitionReaders::start(connection, RAW_CLICKS, settings.fetch, NODE_HELD_BYTES_MAX)?;
        let queries = Arc::new(connection.query_client().map_err(log_error)?);
        let producer = connection.durable_producer().map_err(log_error)?;
        let direct_producer =
            (settings.fetch == FetchBy::Direct).then(|| DirectProducer::new(connection.clone(), RAW_CLICKS));
        Ok(KafkaLog {
            settings,
            readers,
            offsets: Offsets::new(&queries),
            queries,
            producer,
            direct_producer,
            topic_id: SharedTopicId::default(),
            admin: Mutex::default(),
        })
    }

    /// Makes the topics that are missing, and checks the settings of all of them.
    ///
    /// # Errors
    /// [`LogError::Fatal`] if the raw topic has another number of partitions than the cluster has shards, or if a topic
    /// has settings under which clicks would be lost or counts would seem fresh. It names the cure of each.
    pub async fn ensure_topics(&self) -> Result<(), LogError> {
        // The client library would only say that nothing answers.
        if let Err(error @ LogError::Fatal(_)) = self.log_id().await {
            return Err(error);
        }
        self.make_topics().await?;
        self.check_topics().await
    }

    /// Checks the partitions and the settings of all topics.
    ///
    /// # Errors
    /// As [`KafkaLog::ensure_topics`].
    pub async fn check_topics(&self) -> Result<(), LogError> {
        let KafkaLogSettings { connection, partitioner, replication, .. } = &self.settings;
        let specs = topics::all(*partitioner, *replication);
        let copies = self.copies().await?;
        let mut found = self.topic_settings().await?;
        let mut wrong = Vec::new();
        for spec in &specs {
            let partitions = copies.get(spec.name).map_or(&[][..], Vec::as_slice);
            if !partitions.is_empty() {
                spec.check(partitions.len())?;
            }
            let copies = partitions.iter().copied().min().unwrap_or(0);
            let values = found.remove(spec.name).unwrap_or_default();
            wrong.extend(spec.complaints(&values, copies, *replication, connection.brokers()));
        }
        if wrong.is_empty() { Ok(()) } else { Err(LogError::Fatal(wrong.join("; "))) }
    }

    /// Costs one small request, however many topics of others the brokers have.
    ///
    /// # Errors
    /// [`LogError::Unavailable`] while the brokers do not answer, or lack a topic.
    pub async fn topic_settings(&self) -> Result<FoundSettings, LogError> {
        let names = topics::all(self.settings.partitioner, self.settings.replication).map(|spec| spec.name);
        let kept = self.admin.lock().take();
        let admin = kept.map_or_else(|| self.settings.connection.admin(), Ok).map_err(log_error)?;
        let options = AdminOptions::new().request_timeout(Some(ADMIN_TIMEOUT));
        let described = admin.describe_configs(&names.map(ResourceSpecifier::Topic), &options).await;
        let described = described.map_err(log_error)?;
        *self.admin.lock() = Some(admin);
        let mut found = FoundSettings::new();
        for (name, described) in names.into_iter().zip(described) {
            let described = described.map_err(|code| {
                LogError::Unavailable(format!("the settings of topic {name} cannot be read: {code}"))
            })?;
            let values = described.entries.into_iter().filter_map(|entry| Some((entry.name, entry.value?)));
            found.insert(name, values.collect());
        }
        Ok(found)
    }

    /// The first offset that the shard's partition still has.
    pub async fn start_offset(&self, shard: ShardId) -> Result<u64, LogError> {
        self.offsets.start((RAW_CLICKS, shard.partition())).await
    }

    /// Readers of a topic that do not get in the way of the shards' own.
    pub fn topic_readers(&self, topic: &'static str) -> Result<TopicReaders, LogError> {
        let KafkaLogSettings { connection, fetch, .. } = &self.settings;
        TopicReaders::start(connection, topic, *fetch, self.offsets.clone())
    }

    /// The number of copies of each partition, by topic.
    async fn copies(&self) -> Result<BTreeMap<String, Vec<usize>>, LogError> {
        self.queries
            .off_thread(move |queries| {
                let metadata =
                    queries.ask(Destination::Cluster, |log| log.fetch_metadata(None, Timeout::After(ADMIN_TIMEOUT)))?;
                let copies = |topic: &MetadataTopic| topic.partitions().iter().map(|p| p.replicas().len()).collect();
                Ok(metadata.topics().iter().map(|topic| (topic.name().to_owned(), copies(topic))).collect())
            })
            .await
    }

    async fn make_topics(&self) -> Result<(), LogError> {
        let specs = topics::all(self.settings.partitioner, self.settings.replication);
        let admin = self.settings.connection.admin().map_err(log_error)?;
        let options = AdminOptions::new().request_timeout(Some(ADMIN_TIMEOUT)).operation_timeout(Some(ADMIN_TIMEOUT));
        let values = specs.each_ref().map(TopicSpec::values);
        let new = specs.iter().zip(&values).map(|(spec, values)| spec.as_new_topic(values, self.settings.replication));
        let new: Vec<_> = new.collect();
        let mut are_new = false;
        for made in admin.create_topics(&new, &options).await.map_err(log_error)? {
            match made {
                Ok(_) => are_new = true,
                Err((_, RDKafkaErrorCode::TopicAlreadyExists)) => {}
                Err((topic, code)) => return Err(LogError::Fatal(format!("cannot create topic {topic}: {code}"))),
            }
        }
        // A broker may not know yet what its controller has just made.
        for _ in 0..VISIBLE_ATTEMPTS_MAX {
            if self.are_ready(are_new).await? {
                return Ok(());
            }
            tokio::time::sleep(VISIBLE_BACKOFF).await;
        }
        Err(LogError::Unavailable("the new topics are not visible yet".into()))
    }

    /// Asks new partitions for their ends too: a partition that is known may not have a leader yet.
    async fn are_ready(&self, are_new: bool) -> Result<bool, LogError> {
        let specs = topics::all(self.settings.partitioner, self.settings.replication);
        self.queries
            .off_thread(move |queries| {
                let metadata =
                    queries.ask(Destination::Cluster, |log| log.fetch_metadata(None, Timeout::After(ADMIN_TIMEOUT)))?;
                for spec in &specs {
                    let topic = metadata.topics().iter().find(|topic| topic.name() == spec.name);
                    match topic.map_or(0, |topic| topic.partitions().len()) {
                        0 => return Ok(false),
                        found => spec.check(found)?,
                    }
                }
                let partitions =
                    specs.iter().flat_map(|spec| (0..spec.partitions).map(move |number| (spec.name, number)));
                Ok(!are_new || list_offsets(queries, &partitions.collect::<Vec<_>>(), Offset::End).is_ok())
            })
            .await
    }
}

#[async_trait::async_trait]
impl ClickLog for KafkaLog {
    fn open(&self, shard: ShardId, from: u64, log: Option<LogId>) -> Result<Box<dyn ShardReader>, LogError> {
        self.readers.open(shard, from, log)
    }

    async fn log_id(&self) -> Result<Option<LogId>, LogError> {
        self.topic_id.ask(direct::topic_id(&self.settings.connection, RAW_CLICKS)).await
    }

    async fn end_offset(&self, shard: ShardId) -> Result<u64, LogError> {
        self.offsets.end((RAW_CLICKS, shard.partition())).await
    }

    async fn time_ms(&self) -> Result<UnixMillis, LogError> {
        let question = OutRecord { topic: LOG_CLOCK, partition: Some(0), key: Vec::new(), value: Vec::new() };
        self.producer.stamp(&question).await
    }

    async fn publish(&self, records: Vec<OutRecord>) -> Result<(), LogError> {
        self.producer.write(&records).await
    }

    async fn publish_clicks(&self, records: Vec<OutRecord>) -> Result<(), LogError> {
        let left = match &self.direct_producer {
            Some(producer) => producer.write(records).await?,
            None => records,
        };
        if left.is_empty() { Ok(()) } else { self.producer.write(&left).await }
    }
}
