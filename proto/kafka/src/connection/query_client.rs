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

    /// Sends one request to each leader, and blocks. Returns one offset for each partition, in their order.
    pub(crate) fn list_offsets(
        &self,
        partitions: &[(&'static str, i32)],
        wanted: Offset,
        timeout: Duration,
    ) -> Result<Vec<Offset>, LogError> {
        let destination = match *partitions {
            [(topic, number)] => Destination::Partition(topic, number),
            _ => Destination::Cluster,
        };
        self.ask(destination, |log| {
            let mut asked = TopicPartitionList::new();
            for &(topic, number) in partitions {
                asked.add_partition_offset(&self.topic(topic), number, wanted)?;
            }
            // The client library writes the answers into the list, and keeps its order.
            let answers = log.offsets_for_times(asked, timeout)?;
            answers.elements().iter().map(|answer| answer.error().map(|()| answer.offset())).collect()
        })
    }

    /// The readable offsets of each partition of a topic. Blocks for three requests, each for at most `timeout`.
    pub fn held_offsets(&self, topic: &'static str, timeout: Duration) -> Result<Vec<(i32, Range<i64>)>, LogError> {
        let metadata = self.ask(Destination::Cluster, |log| log.fetch_metadata(Some(&self.topic(topic)), timeout))?;
        let partitions = metadata.topics().iter().flat_map(|topic| topic.partitions());
        let partitions = Vec::from_iter(partitions.map(|partition| (topic, partition.id())));
        let offsets = |bound| {
            let listed = self.list_offsets(&partitions, bound, timeout);
            listed.map(|listed| listed.into_iter().map(|offset| offset.to_raw().unwrap_or(0)))
        };
        let held = offsets(Offset::Beginning)?.zip(offsets(Offset::End)?).map(|(first, end)| first..end);
        Ok(partitions.iter().map(|(_, number)| *number).zip(held).collect())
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
