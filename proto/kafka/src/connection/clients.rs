//! Every client of the client library, one constructor for each role.
//!
//! What all readers share: offsets are ours, so a reader joins no consumer group and stores no offset at the broker,
//! and an offset that the log does not hold is an error. The isolation level is `read_committed`, also where a reader
//! asks for the end of a partition.

use std::time::Duration;

use clicktally_proto::click_log::LogError;
use rdkafka::ClientConfig;
use rdkafka::admin::AdminClient;
use rdkafka::client::DefaultClientContext;
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::error::{KafkaError, RDKafkaErrorCode};
use rdkafka::producer::{FutureProducer, Producer};

use super::polled_producer::PolledProducer;
use super::{DurableProducer, KafkaConnection, QueryClient, TokenFeed};
use crate::client_error::log_error;
use crate::record_limits::{ENVELOPE_BYTES_MAX, WRITTEN_RECORD_BYTES_MAX};
use crate::rights::Right;

const WINDOW_WRITER_GROUP: &str = "clicktally-window-writer";
/// How long a record of the durable producer may wait for its acknowledgement.
const DELIVERY_TIMEOUT_MS: &str = "10000";
/// Fetched for one partition of the raw log and not yet drained.
const PARTITION_QUEUE_KIB_MAX: usize = 8 * 1024;
/// A reader may take nothing for this long.
const POLL_INTERVAL_MAX: Duration = Duration::from_secs(24 * 60 * 60);

impl KafkaConnection {
    /// Makes and deletes topics.
    pub fn admin(&self) -> Result<AdminClient<DefaultClientContext>, KafkaError> {
        let admin: AdminClient<_> = self.client().create()?;
        TokenFeed::default().feed(self, admin.inner());
        Ok(admin)
    }

    /// Asks for metadata and for the ends of partitions. Reads no records.
    pub fn metadata_reader(&self) -> Result<BaseConsumer, KafkaError> {
        self.consumer(self.client().set("isolation.level", "read_committed"))
    }

    /// Asks the same for as long as a node lives.
    pub fn query_client(&self) -> Result<QueryClient, KafkaError> {
        QueryClient::new(self)
    }

    /// Writes the records whose loss would be a lost click or a lost count.
    pub fn durable_producer(&self) -> Result<DurableProducer, KafkaError> {
        DurableProducer::new(self, |connection| {
            connection.polled_producer(connection.idempotent_producer().set("delivery.timeout.ms", DELIVERY_TIMEOUT_MS))
        })
    }

    /// Writes the load generator's clicks. A record that is given up alone would arrive behind its successors, so none
    /// is: its caller gives up all of them, and writes them again in their order.
    pub fn load_producer(&self) -> Result<DurableProducer, KafkaError> {
        DurableProducer::new(self, |connection| {
            connection
                .polled_producer(connection.idempotent_producer().set("delivery.timeout.ms", "0").set("linger.ms", "5"))
        })
    }

    /// Writes the single clicks of a probe, each as soon as it is there.
    pub fn probe_producer(&self) -> Result<FutureProducer, KafkaError> {
        self.producer(self.client().set("acks", "all"))
    }

    /// Writes in transactions, as the sinks of Flink and Kafka Connect do. For the faults of `chaos-tests`.
    pub fn transactional_producer(&self, codec: &str) -> Result<FutureProducer, KafkaError> {
        self.producer(self.client().set("transactional.id", "clicktally-chaos").set("compression.codec", codec))
    }

    /// Reads partitions of the raw log, where the direct fetcher cannot.
    pub fn partition_reader(&self) -> Result<BaseConsumer, KafkaError> {
        let mut config = self.reader("clicktally-shards");
        config
            .set("fetch.wait.max.ms", "100")
            .set("queued.max.messages.kbytes", PARTITION_QUEUE_KIB_MAX.to_string())
            .set("coordinator.query.interval.ms", "600000")
            // The archive may wait for its object store. No group could miss the reader.
            .set("max.poll.interval.ms", POLL_INTERVAL_MAX.as_millis().to_string())
            // Tells how far a partition is read where its end holds no readable record.
            .set("enable.partition.eof", "true");
        self.consumer(&config)
    }

    /// Reads the outbound topics for PostgreSQL.
    pub fn out_topics_reader(&self) -> Result<BaseConsumer, KafkaError> {
        self.consumer(&self.reader(WINDOW_WRITER_GROUP))
    }

    /// What an error of that reader means. Names the right that it lacks. `topics`: those that it reads.
    pub fn out_topics_error(&self, topics: [&str; 2], error: KafkaError) -> LogError {
        match error.rdkafka_error_code() {
            Some(RDKafkaErrorCode::GroupAuthorizationFailed) => {
                LogError::Fatal(Right::Describe.missing_on_group(&self.window_writer_group()))
            }
            Some(RDKafkaErrorCode::TopicAuthorizationFailed) => {
                LogError::Fatal(topics.map(|topic| Right::Read.missing_on_topic(&self.topic(topic))).join("; or "))
            }
            _ => log_error(error),
        }
    }

    /// The consumer group that [`KafkaConnection::out_topics_reader`] names.
    pub(crate) fn window_writer_group(&self) -> String {
        self.topic(WINDOW_WRITER_GROUP)
    }

    /// Reads whole topics for the checks of `chaos-tests`.
    pub fn recount_reader(&self) -> Result<BaseConsumer, KafkaError> {
        self.consumer(self.reader("clicktally-oracle").set("enable.partition.eof", "true"))
    }

    fn consumer(&self, config: &ClientConfig) -> Result<BaseConsumer, KafkaError> {
        config.create::<BaseConsumer>().inspect(|consumer| TokenFeed::default().feed(self, consumer.client()))
    }

    fn producer(&self, config: &ClientConfig) -> Result<FutureProducer, KafkaError> {
        config.create::<FutureProducer>().inspect(|producer| TokenFeed::default().feed(self, producer.client()))
    }

    fn polled_producer(&self, config: &ClientConfig) -> Result<PolledProducer, KafkaError> {
        PolledProducer::start(config).inspect(|producer| TokenFeed::default().feed(self, producer.client()))
    }

    fn client(&self) -> ClientConfig {
        let mut config = ClientConfig::new();
        config
            .set("bootstrap.servers", &self.brokers)
            .set("client.id", "clicktally")
            // Reconnects within a second of the broker's return. By default the pause grows to ten seconds.
            .set("reconnect.backoff.max.ms", "1000")
            // A machine that stands still answers no attempt to connect. By default the attempt lasts thirty seconds.
            .set("socket.connection.setup.timeout.ms", "5000");
        for (key, value) in self.security.settings() {
            config.set(key, value);
        }
        config
    }

    /// `group`: the client library requires one for any assignment. It is never joined.
    fn reader(&self, group: &str) -> ClientConfig {
        let mut config = self.client();
        config
            .set("group.id", self.topic(group))
            .set("enable.auto.commit", "false")
            .set("enable.auto.offset.store", "false")
            .set("isolation.level", "read_committed")
            // A damaged batch is an error. By default the library hands over what it finds in it.
            .set("check.crcs", "true")
            // An offset that is gone is a loss to report, not a reason to jump.
            .set("auto.offset.reset", "error")
            // By default a partition whose queue was full is not fetched for a second, which cuts catch-up to a
            // quarter.
            .set("fetch.queue.backoff.ms", "10");
        config
    }

    fn idempotent_producer(&self) -> ClientConfig {
        let mut config = self.client();
        config
            .set("enable.idempotence", "true")
            .set("acks", "all")
            .set("compression.codec", "lz4")
            .set("linger.ms", "2")
            .set("message.max.bytes", (WRITTEN_RECORD_BYTES_MAX + ENVELOPE_BYTES_MAX).to_string());
        config
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The client library refuses a setting that it does not know, or that contradicts another one.
    #[test]
    fn every_role_has_settings_that_the_client_library_takes() {
        let connection = KafkaConnection::plaintext("127.0.0.1:1");
        connection.admin().unwrap();
        connection.metadata_reader().unwrap();
        connection.durable_producer().unwrap();
        connection.load_producer().unwrap();
        drop(connection.probe_producer().unwrap());
        connection.partition_reader().unwrap();
        connection.out_topics_reader().unwrap();
        connection.recount_reader().unwrap();
    }

    #[test]
    fn no_reader_jumps_or_leaves_offsets_at_the_broker() {
        let reader = KafkaConnection::plaintext("127.0.0.1:1").reader("group");
        assert_eq!(reader.get("auto.offset.reset"), Some("error"));
        assert_eq!(reader.get("enable.auto.commit"), Some("false"));
        assert_eq!(reader.get("enable.auto.offset.store"), Some("false"));
    }
}
