//! Runs real Apache Kafka and real PostgreSQL as child processes in a data directory, and restarts them where they
//! stopped. `clicktally up` and every integration test use these services. Nothing is simulated here.
//!
//! The modules follow the order of a start: fetch the jars, choose a port, run a child, repair small files, start
//! quickly, and the services.

pub mod error;

pub mod kafka_jars;

pub mod port;

pub mod child;
pub mod log_file;

mod kafka_checkpoints;
mod password_file;
mod postgres_files;
mod quick_start;

pub mod kafka;
pub mod mirror;
pub mod postgres;

pub use child::{Child, ChildSpec};
pub use error::EmbeddedError;
pub use kafka::{Kafka, KafkaOptions, SecureListener};
pub use mirror::Mirror;
pub use postgres::{Postgres, PostgresOptions};
