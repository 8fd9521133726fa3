//! Asks the log questions: metadata, and the ends of partitions. Reads no records.

use std::sync::Arc;

use clicktally_proto::click_log::LogError;
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::error::KafkaError;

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
