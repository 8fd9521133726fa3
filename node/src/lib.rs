//! The server: it gives the stream a configuration, listeners, a spool, and the jobs that need PostgreSQL.

pub mod config;
pub mod rules;

pub mod fraud_lists;
pub mod interface;

pub mod archived_clicks;
pub mod books;
pub mod line_proofs;
mod own_services;

pub mod jobs;
pub mod secondary;

pub mod backup;
mod dead_executors;
pub mod doctor;
pub mod server;
