//! The background jobs of a node. A new one is a file here, and a line in [`database::run`] or in the server.
//!
//! The archivers, the request log and the file of the cluster's id follow a stream of events instead of an interval.

pub mod cluster_job;
pub mod database;

pub mod alerts;
mod anomalies;
mod archive_expiry;
pub mod archive_lag;
pub mod attribution;
pub mod compaction;
pub mod erasure;
pub mod expected_regions;
pub mod heartbeat;
pub mod log_retention;
pub mod log_topics;
pub mod nights;
mod quality;
pub mod reconciliation;
pub mod region_heartbeats;
pub mod region_progress;
pub mod request_expiry;
pub mod retention;
pub mod roll_ups;
pub mod scoring;
mod scoring_watch;
pub mod unwritten;

pub mod archive;
pub mod cluster_file;
pub mod requests;
