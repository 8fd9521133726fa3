//! The background jobs of a node, by capability. [`database::run`] or the server starts each.
//!
//! The archivers, the request log and the file of the cluster's id follow a stream of events instead of an interval.

mod cluster_job;
pub mod database;

pub mod anomalies;
mod archive;
pub mod attribution;
mod audit;
mod backup_age;
pub mod billing;
pub(crate) mod clock;
pub mod fraud;
pub(crate) mod impressions;
pub mod privacy;
pub mod quality;
pub mod regions;
pub mod reports;
mod rules;
pub mod sessions;
mod store_sizes;
pub mod webhooks;

pub mod cluster_file;
pub mod disk_room;
pub mod log_topics;
pub mod unwritten;
