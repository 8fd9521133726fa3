//! Whole clusters of real processes on real Kafka and real PostgreSQL, faults injected into them, and the checks that
//! must hold whatever happens.
//!
//! In the order of a test: bring up, drive, break, wait, recount, check.

// The harness, which `clicktally chaos` shares.
pub use clicktally_chaos::{
    checks, cluster, cluster_client, database, eventually, node_process, oracle, sent, services,
};

pub mod token_issuer;
pub mod trial;

mod migrated_postgres;
mod report_file;
mod steady_load;
mod window_rows;

pub mod budget_race;
pub mod demo;
pub mod failover;
pub mod freshness;
pub mod request_cost;
pub mod sink_cost;
pub mod year;
