//! One member of a clicktally cluster: the actors, their shells to Kafka, Raft and PostgreSQL, and the command line.
//!
//! The modules are in data-path order.

pub mod config;

pub mod actor_threads;
pub mod archived_clicks;
pub mod archived_log;
pub mod halts;
pub mod log_clock;
pub mod retry;
pub mod whole_file;

pub mod spool;

pub mod shard;

pub mod sink;

pub mod budget;

pub mod verdicts;

pub mod duties;

pub mod interface;

pub mod cluster;

pub mod tools;

pub mod cli;
