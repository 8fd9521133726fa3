//! The server: it gives the stream a configuration, listeners, a spool, and the jobs that need PostgreSQL.

pub mod config;

pub mod fraud_lists;
pub mod interface;
pub mod spool;

mod log_lifetime;
mod log_tail;

pub mod archived_clicks;
pub mod archived_log;
pub mod invalid_clicks;
pub mod line_proofs;
pub mod personal_data;
pub mod privacy;
pub mod trace;

pub mod jobs;
mod secondary;

pub mod backup;
pub mod doctor;
pub mod server;
