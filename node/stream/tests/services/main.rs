//! The stream on real Kafka and real PostgreSQL.

#![allow(clippy::unwrap_used)] // A test fails by panicking.

mod postgres_tables;
mod shard_host;
