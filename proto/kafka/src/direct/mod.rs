//! Reads the raw log with a fetcher of our own: takes whole record batches off the socket, and cuts them into records
//! on the thread that counts them.
//!
//! Reads: Kafka's Fetch, Metadata and ApiVersions. One connection to each broker serves all of this node's partitions
//! that the broker leads. Promises: every record of a partition from the offset asked for, once and in
//! order, or an error; bounded memory. On restart: nothing to restore.
//!
//! The isolation level is `read_committed`. This system writes no transactions, but other producers may. A broker
//! answers up to the first open transaction, and `aborted_transactions` leaves out what was aborted.
//!
//! In data-path order: `broker_connection` carries questions and answers, after `attempts` has admitted it and
//! after `login` if the brokers ask for one, `leaders` knows which broker to ask, `fetch_plan` decides what to ask for,
//! `fetcher` asks, `fetch_answer` judges the answer, `feed` queues it, and `shard_reader` takes it apart with
//! `aborted_transactions`, `compression` and `record_batch`.
//!
//! Captured clicks are written over the same kind of connection: `producer` finds their broker, `broker_writer` gathers
//! them, and `produce_request` packs them. `describe` and `written_ends` ask what the client library cannot ask.

mod aborted_transactions;
mod attempts;
mod broker_connection;
mod broker_writer;
mod compression;
mod describe;
mod feed;
mod fetch_answer;
mod fetch_plan;
mod fetcher;
mod first_answer;
mod leaders;
mod login;
mod produce_request;
mod producer;
mod record_batch;
mod shard_reader;
mod topic_id;
mod written_ends;

pub(super) use describe::{Described, Describer, FoundTopic, Settings};
pub use feed::Pace;
pub(super) use fetcher::Fetcher;
pub use producer::DirectProducer;
pub(super) use shard_reader::DirectShardReader;
pub(super) use topic_id::SharedTopicId;
pub use topic_id::topic_id;
pub(super) use written_ends::WrittenEnds;
