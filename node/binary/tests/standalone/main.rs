//! The tests that need no service. A folder named after a crate tests that crate. The other modules test the project
//! as a whole: its layers, its manual, and what its releases offer.

#![allow(clippy::unwrap_used)] // A test fails by panicking.

mod anomaly_scan;
mod attribution_paths;
mod campaign_memory;
mod client;
mod command_line;
mod compatibility;
mod crash_points;
mod documents;
mod embedded;
mod examples;
mod fraud_history;
mod installations;
mod layering;
mod listener;
mod metrics;
mod mock_node;
mod node;
mod program;
mod project;
mod runtime;
mod scenarios;
mod spool;
