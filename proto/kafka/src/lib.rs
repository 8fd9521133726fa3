//! Apache Kafka: the adapter of the seam [`ClickLog`], and every client that this system makes.
//!
//! Reads: topic partitions by offset, never by consumer group. Writes: topics, idempotently but for captured clicks.
//! Promises: an offset that the log does not hold is an error, never a skip. On restart: nothing to restore; offsets
//! live in replicated state alone.
//!
//! This crate is nested under `proto`, which declares the seam. The stream (`node`) and the archive (`billing`) both
//! read the log through it, and neither of those may depend on the other.
//!
//! `connection` makes the clients and is the only module that knows their settings. `kafka_log` is the adapter.
//! `partition_readers` reads, for it and for the archive: with `direct`, a fetcher of our own, or with
//! `librdkafka_reader` under `topic_watch`. `rereading` reads damaged batches again, for both. `topic_readers` reads any
//! topic from a time on. `offsets` asks where partitions start and end. `topic_admin` creates and checks the topics,
//! and applies the rule of `retention`.
//!
//! [`ClickLog`]: clicktally_proto::click_log::ClickLog

pub mod connection;

mod client_error;
mod kafka_log;
mod record_limits;
mod refill;
mod retention;
mod rights;
mod topic_admin;
mod topic_settings;
mod topics;

mod direct;
mod fetch_watch;
mod librdkafka_reader;
#[cfg(all(target_os = "linux", target_env = "gnu", target_pointer_width = "64"))]
mod monotonic_wait;
mod offsets;
mod partition_queue;
mod partition_readers;
mod rereading;
mod topic_readers;
mod topic_watch;

#[cfg(test)]
mod tests;

pub use client_error::log_error;
pub use connection::KafkaConnection;
pub use direct::{DirectProducer, Pace, topic_id};
pub use kafka_log::{KafkaLog, KafkaLogSettings};
pub use partition_readers::{FetchBy, PartitionReaders};
pub use record_limits::WRITTEN_RECORD_BYTES_MAX;
pub use retention::{RetentionStep, RetentionTurn};
pub use topic_admin::{FoundSettings, TopicAdmin};
pub use topic_readers::TopicReaders;
pub use topics::CONVERSION_PARTITIONS;
