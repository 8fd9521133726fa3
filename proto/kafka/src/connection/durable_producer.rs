//! The producer of every record whose loss would be a lost click or a lost count: of a node's, behind
//! [`ClickLog::publish`], and of the load generator's.
//!
//! [`ClickLog::publish`]: clicktally_proto::click_log::ClickLog::publish

use std::sync::Arc;
use std::time::Duration;

use clicktally_proto::click_log::{LogError, OutRecord};
use clicktally_proto::event_time::UnixMillis;
use futures::future::join_all;
use rdkafka::Timestamp;
use rdkafka::error::{KafkaError, RDKafkaErrorCode as Code};
use rdkafka::producer::future_producer::Delivery;

use super::lasting_client::LastingClient;
use super::polled_producer::PolledProducer;
use super::{Destination, KafkaConnection, require_offset};
use crate::rights::{Right, denied};

/// A stamp that takes longer proves little. The next one may go to another client.
const STAMP_TIMEOUT: Duration = Duration::from_secs(5);

pub struct DurableProducer {
    client: LastingClient<PolledProducer>,
}

/// One client of a producer. Records of a partition arrive in the order in which they were written through the same
/// one, unless one of them fails.
#[derive(Clone)]
pub struct Lane(Arc<PolledProducer>);

impl DurableProducer {
    /// Connects in the background.
    pub(super) fn new(
        connection: &KafkaConnection,
        make: fn(&KafkaConnection) -> Result<PolledProducer, KafkaError>,
    ) -> Result<DurableProducer, KafkaError> {
        Ok(DurableProducer { client: LastingClient::new(connection, make)? })
    }

    /// Returns once every record is durable at every replica in sync. After an error any of them may be in the log.
    #[clicktally_proto::boxed]
    pub async fn write(&self, records: &[OutRecord]) -> Result<(), LogError> {
        self.write_in(&self.lane(), records).await
    }

    /// The client in use. It is another one once that client was replaced.
    pub fn lane(&self) -> Lane {
        Lane(self.client.client())
    }

    /// Like [`DurableProducer::write`], for a caller to whom the order over several calls matters.
    #[clicktally_proto::boxed]
    pub async fn write_in(&self, lane: &Lane, records: &[OutRecord]) -> Result<(), LogError> {
        // Waits for every outcome, so that each partition's answer is known.
        let written = join_all(records.iter().map(|out| self.write_one(lane, out))).await;
        written.into_iter().try_for_each(|written| written.map(|_| ()))
    }

    /// Writes one record, and returns the broker's time at its arrival.
    ///
    /// # Errors
    /// [`LogError::Fatal`] if the topic's stamps are not the broker's.
    #[clicktally_proto::boxed]
    pub async fn stamp(&self, record: &OutRecord) -> Result<UnixMillis, LogError> {
        let written = tokio::time::timeout(STAMP_TIMEOUT, self.write_one(&self.lane(), record)).await;
        let delivery = written
            .map_err(|_| LogError::Unavailable(format!("no acknowledgement within {} s", STAMP_TIMEOUT.as_secs())))??;
        match delivery.timestamp {
            Timestamp::LogAppendTime(stamped_ms) => u64::try_from(stamped_ms).map_err(|_| {
                LogError::Fatal(format!("the broker's clock shows {stamped_ms} ms, which is before 1970"))
            }),
            _ => Err(LogError::Fatal(format!(
                "topic {} must have message.timestamp.type=LogAppendTime, but its records have the sender's time",
                record.topic
            ))),
        }
    }

    async fn write_one(&self, lane: &Lane, out: &OutRecord) -> Result<Delivery, LogError> {
        let destination = Destination::Partition(out.topic, out.partition.unwrap_or(-1));
        let mut question = self.client.ask_through(Arc::clone(&lane.0), destination);
        self.client.feed_token(lane.0.client());
        let topic = self.client.connection().topic(out.topic);
        let sent = question.client.send(&topic, out).await;
        // By now the key's hash has decided on a partition.
        let partition = sent.as_ref().map_or_else(|(_, partition)| *partition, |delivery| delivery.partition);
        question.destination = Destination::Partition(out.topic, partition);
        // One sequence number out of order makes an idempotent producer fail for good: it refuses every later record.
        let fatal = sent.as_ref().err().and_then(|_| question.client.client().fatal_error());
        if let Some((code, reason)) = &fatal {
            tracing::warn!(%code, reason, "the Kafka producer failed permanently; creating a new one");
            self.client.replace(&question.client);
        }
        let code = fatal.map(|(code, _)| code).or_else(|| sent.as_ref().err()?.0.rdkafka_error_code());
        // A user that may write to no topic is refused a producer id, as if it lacked a right on the cluster.
        let is_denied = matches!(code, Some(Code::TopicAuthorizationFailed | Code::ClusterAuthorizationFailed));
        let written = question.settle(sent.map_err(|(error, _)| error).and_then(|delivery| {
            require_offset(&delivery)?;
            Ok(delivery)
        }));
        if is_denied { Err(denied(Right::Write, &topic)) } else { written }
    }
}
