//! `clicktally bench` measures how many clicks a core counts, against how many it could merely read.
//!
//! Both runs read the same records of the same real Kafka through the same reader. The first run discards them. The
//! second run is the whole shard path: decode, deduplicate, aggregate, and checkpoints into three replicas
//! that fsync.

mod cpu_shares;
mod fill;
mod peers;
mod raw_consume;
mod replicas;
mod report;
mod run;
mod shard_path;

pub use run::{BenchOptions, FetchName, OutputForm, TopicForm, run};
