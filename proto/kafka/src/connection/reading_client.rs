//! The client that the readers of one topic share. It is replaced when a reader finds that it no longer fetches.

use std::sync::Arc;
use std::time::Duration;

use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::error::KafkaError;

use super::lasting_client::LastingClient;
use super::{Destination, KafkaConnection};

/// The client reads one topic, so its partitions need no other name.
const TOPIC: &str = "the topic of the readers";

pub(crate) struct ReadingClient {
    client: LastingClient<BaseConsumer>,
}

impl ReadingClient {
    /// Connects in the background.
    pub(crate) fn new(connection: &KafkaConnection) -> Result<ReadingClient, KafkaError> {
        Ok(ReadingClient { client: LastingClient::new(connection, KafkaConnection::partition_reader)? })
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
