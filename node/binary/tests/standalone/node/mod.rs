//! The server, as far as it needs no service.

mod access_file;
mod anomalies;
mod backup;
mod cluster_file;
mod config;
mod fraud_lists;
mod primary_copy;
mod quality;
mod webhook_events;
mod webhook_posts;
