//! The archive: every click, verdict and conversion of Kafka's topics, as Parquet in an object store, named by a
//! manifest in PostgreSQL. `clicktally-archive-file` has the format.

pub mod error;
pub mod metrics;
mod off_thread;
pub mod spill;

mod identity;
#[cfg(test)]
mod sample_file;
mod store;

mod write;

mod read;

pub use error::ArchiveError;
pub use off_thread::off_thread;
pub use read::*;
pub use store::{ArchiveStore, require_hash, sha256_of};
pub use write::*;
