//! The client that the readers of one topic share. It is replaced when a reader finds that it no longer fetches.

use std::sync::Arc;
use std::time::Duration;

use clicktally_proto::identity::log_id::LogId;
use parking_lot::Mutex;
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::error::KafkaError;

use super::lasting_client::LastingClient;
use super::{Destination, KafkaConnection};

/// The client reads one topic, so its partitions need no other name.
const TOPIC: &str = "the topic of the readers";

pub(crate) struct ReadingClient {
    client: LastingClient<BaseConsumer>,
    /// The topic that a reader has named last.
    log: Mutex<Option<LogId>>,
}

impl ReadingClient {
    /// Connects in the background.
    pub(crate) fn new(connection: &KafkaConnection) -> Result<ReadingClient, KafkaError> {
        let client = LastingClient::new(connection, KafkaConnection::partition_reader)?;
        Ok(ReadingClient { client, log: Mutex::default() })
    }

    /// Replaces the consumer if it has read another topic of the same name, because it keeps that topic's id and leader
    /// epochs. `first`: the topic of the readers that have named none.
    pub(crate) fn prepare_for(&self, log: Option<LogId>, first: Option<LogId>) {
        let Some(log) = log else { return };
        let mut named = self.log.lock();
        if named.replace(log).or(first).is_some_and(|previous| previous != log) {
            self.client.replace(&self.consumer());
        }
    }

    /// The consumer in use. A reader of an earlier one must move to it.
    pub(crate) fn consumer(&self) -> Arc<BaseConsumer> {
        self.client.client()
    }

    /// Reports whether a fetch that was asked of `consumer` was answered. `asked_at` is monotonic.
    pub(crate) fn report(&self, consumer: &Arc<BaseConsumer>, partition: i32, asked_at: Duration, is_answered: bool) {
        self.client.report(consumer, Destination::Partition(TOPIC, partition), asked_at, is_answered);
    }

    /// Waits for the client's own events (errors, statistics), at most for `wait`. Records never come this way.
    pub(crate) fn serve_events(&self, wait: Duration) {
        let consumer = self.consumer();
        self.client.feed_token(consumer.client());
        if let Some(Err(error)) = consumer.poll(wait) {
            tracing::warn!(%error, "the Kafka client reports an error");
        }
    }
}
