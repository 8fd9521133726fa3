//! The stream on real Kafka and real PostgreSQL.

mod postgres_tables;
mod shard_host;
