//! What the database crate decides without PostgreSQL.

mod binary_copy;
mod column;
mod connection;
mod day;
mod error;
mod generation;
mod log_generation;
mod outdated_webhooks;
mod pieces;
mod reports;
mod row_stream;
mod schema;
mod terms_timeline;
