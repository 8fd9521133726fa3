//! Asks the leaders for the log-end offsets of partitions.
//!
//! A consumer is told the high watermark or the last stable offset. Both stall while a follower lags or a transaction
//! is open, although clicks keep arriving. The client library cannot ask for more.

use std::collections::BTreeMap;
use std::time::Duration;

use clicktally_proto::click_log::LogError;
use kafka_protocol::error::ParseResponseErrorCode;
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::{ApiKey, ListOffsetsRequest, ListOffsetsResponse, TopicName};
use parking_lot::Mutex;
use tokio::runtime::{Builder, Runtime};
use tokio::time::{Instant, timeout};

use super::broker_connection::{BrokerConnection, BrokerError};
use super::leaders::{Leaders, topic_name};
use crate::connection::KafkaConnection;

/// The replica id of Kafka's tools. A broker answers it with the log-end offset, and requires only Describe.
const DEBUGGING_REPLICA: i32 = -2;
const LATEST: i64 = -1;
const LIST_OFFSETS_VERSIONS: std::ops::RangeInclusive<i16> = 1..=7;
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
/// A broker may not know that it has lost a partition.
const LEADERS_AGE_MAX: Duration = Duration::from_secs(10);

pub(crate) struct WrittenEnds {
    log: KafkaConnection,
    topic: TopicName,
    /// The leaders, and until when they are used.
    leaders: Mutex<(Leaders, Option<Instant>)>,
    /// Idle connections by address.
    connections: Mutex<BTreeMap<String, BrokerConnection>>,
    /// The connections outlive the runtimes of their callers. `None` only while this is dropped.
    runtime: Option<Runtime>,
}

impl WrittenEnds {
    pub(crate) fn new(log: KafkaConnection, topic: &str) -> std::io::Result<WrittenEnds> {
        let (topic, runtime) = (topic_name(&log, topic), Some(Builder::new_current_thread().enable_all().build()?));
        Ok(WrittenEnds { log, topic, leaders: Mutex::default(), connections: Mutex::default(), runtime })
    }

    /// Blocks. Returns one offset for each partition, in their order.
    pub(crate) fn of(&self, partitions: &[i32]) -> Result<Vec<u64>, LogError> {
        let late = || LogError::Unavailable(BrokerError::Late.to_string());
        let runtime = self.runtime.as_ref().ok_or_else(late)?;
        let ends = runtime.block_on(async { timeout(REQUEST_TIMEOUT, self.ask(partitions)).await });
        ends.unwrap_or_else(|_| Err(late())).inspect_err(|_| self.leaders.lock().1 = None)
    }

    async fn ask(&self, partitions: &[i32]) -> Result<Vec<u64>, LogError> {
        if self.leaders.lock().1.is_none_or(|until| until <= Instant::now()) {
            let addresses = self.leaders.lock().0.addresses(&self.log);
            let learned = Leaders::ask_any(&self.log, &self.topic, addresses).await?;
            *self.leaders.lock() = (learned, Some(Instant::now() + LEADERS_AGE_MAX));
        }
        let asked = self.by_leader(partitions).into_iter().map(|(address, asked)| self.ask_leader(address, asked));
        let answers = futures::future::try_join_all(asked).await;
        let answers = answers.map_err(|error| LogError::Unavailable(error.to_string()))?;
        let found = answers.into_iter().flat_map(|answer| answer.topics).flat_map(|topic| topic.partitions);
        let found: BTreeMap<i32, _> = found.map(|found| (found.partition_index, found)).collect();
        let end = |partition: &i32| {
            let failed = |reason: String| LogError::Unavailable(format!("partition {partition}: {reason}"));
            let found = found.get(partition).ok_or_else(|| failed("it has no leader".to_owned()))?;
            found.error_code.err().map_or(Ok(()), |code| Err(failed(code.to_string())))?;
            u64::try_from(found.offset).map_err(|_| failed("its leader does not know its end".to_owned()))
        };
        partitions.iter().map(end).collect()
    }

    fn by_leader(&self, partitions: &[i32]) -> BTreeMap<String, Vec<ListOffsetsPartition>> {
        let (known, mut by_address) = (self.leaders.lock(), BTreeMap::<_, Vec<_>>::new());
        for &partition in partitions {
            let Some(leader) = known.0.of_partition(partition) else { continue };
            // A follower would answer the debugging replica too. The epoch makes a former leader refuse.
            let asked = ListOffsetsPartition::default().with_current_leader_epoch(leader.epoch);
            let asked = asked.with_partition_index(partition).with_timestamp(LATEST);
            by_address.entry(known.0.brokers[&leader.broker].clone()).or_default().push(asked);
        }
        by_address
    }

    async fn ask_leader(
        &self,
        address: String,
        partitions: Vec<ListOffsetsPartition>,
    ) -> Result<ListOffsetsResponse, BrokerError> {
        let idle = self.connections.lock().remove(&address);
        let mut connection = match idle {
            Some(connection) => connection,
            None => BrokerConnection::open(&self.log, &address).await?,
        };
        let version = connection.version(ApiKey::ListOffsets, LIST_OFFSETS_VERSIONS)?;
        let topic = ListOffsetsTopic::default().with_name(self.topic.clone()).with_partitions(partitions);
        let question = ListOffsetsRequest::default().with_replica_id(DEBUGGING_REPLICA.into()).with_topics(vec![topic]);
        let answer = connection.ask(ApiKey::ListOffsets, version, &question, Duration::ZERO).await?;
        self.connections.lock().insert(address, connection);
        Ok(answer.message)
    }
}

impl Drop for WrittenEnds {
    fn drop(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}
