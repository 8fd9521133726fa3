//! Asks the log questions: metadata, and the ends of partitions. Reads no records.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use clicktally_proto::click_log::LogError;
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::error::KafkaError;
use rdkafka::{Offset, TopicPartitionList};

use super::lasting_client::LastingClient;
use super::{Destination, KafkaConnection};

pub struct QueryClient {
    client: LastingClient<BaseConsumer>,
}

impl QueryClient {
    /// Connects in the background.
    pub(super) fn new(connection: &KafkaConnection) -> Result<QueryClient, KafkaError> {
        Ok(QueryClient { client: LastingClient::new(connection, KafkaConnection::metadata_reader)? })
    }

    /// As [`KafkaConnection::topic`].
    pub(crate) fn topic(&self, name: &str) -> String {
        self.client.connection().topic(name)
    }

    /// Blocks for as long as the question does.
    pub fn ask<A>(
        &self,
        destination: Destination,
        question: impl FnOnce(&BaseConsumer) -> Result<A, KafkaError>,
    ) -> Result<A, LogError> {
        let asked = self.client.ask(destination);
        self.client.feed_token(asked.client.client());
        let said = question(&asked.client);
        asked.settle(said)
    }

    /// The readable offsets of each partition of a topic. Blocks for three requests, each for at most `timeout`.
    pub fn held_offsets(&self, topic: &str, timeout: Duration) -> Result<Vec<(i32, Range<i64>)>, LogError> {
        let topic = self.topic(topic);
        self.ask(Destination::Cluster, |log| {
            let metadata = log.fetch_metadata(Some(&topic), timeout)?;
            let partitions = metadata.topics().iter().flat_map(|topic| topic.partitions());
            let numbers = Vec::from_iter(partitions.map(|partition| partition.id()));
            let offsets = |bound: Offset| -> Result<Vec<i64>, KafkaError> {
                let mut asked = TopicPartitionList::new();
                numbers.iter().try_for_each(|number| asked.add_partition_offset(&topic, *number, bound))?;
                let answers = log.offsets_for_times(asked, timeout)?;
                let raw = |offset: Offset| offset.to_raw().unwrap_or(0);
                answers.elements().iter().map(|answer| answer.error().map(|()| raw(answer.offset()))).collect()
            };
            let held = offsets(Offset::Beginning)?.into_iter().zip(offsets(Offset::End)?);
            Ok(numbers.iter().copied().zip(held.map(|(first, end)| first..end)).collect())
        })
    }

    /// Runs `questions` on a thread that may block.
    pub(crate) async fn off_thread<A: Send + 'static>(
        self: &Arc<Self>,
        questions: impl FnOnce(&QueryClient) -> Result<A, LogError> + Send + 'static,
    ) -> Result<A, LogError> {
        let queries = Arc::clone(self);
        let answer = tokio::task::spawn_blocking(move || questions(&queries)).await;
        answer.map_err(|error| LogError::Unavailable(error.to_string()))?
    }
}
