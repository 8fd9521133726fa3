//! The only owner of SQL on our PostgreSQL: the schema, the connections, and one module per SQL schema with typed
//! rows and functions named by what they do.
//!
//! Promises: no SQL on our schemas exists outside this crate, except the independent oracle of `chaos-tests`. Callers
//! see no driver type. Every integer that crosses is checked, and every error names the caller's next move.

pub mod connection;
pub mod day;
pub mod day_files;
pub mod error;
pub mod locks;
pub mod notifications;
pub mod schema;

pub mod anomalies;
pub mod attribution;
pub mod audit;
pub mod billing;
pub mod catalog;
pub mod fraud;
mod late_clicks;
pub mod lifetimes;
pub mod privacy;
pub mod quality;
mod report_store;
pub mod reports;
pub mod store_sizes;
pub mod webhooks;

pub mod dump;
pub mod restoration;

mod examination;
mod lifeline;
mod password_file;
pub mod pieces;

mod binary_copy;
pub mod column;
mod row_filter;
mod row_stream;

pub use binary_copy::BinaryCopy;
pub use connection::{Database, PoolLimits};
pub use day::{Day, NotADay};
pub use error::{DatabaseError, require_count};
pub use late_clicks::LateRecords;
pub use locks::{AdvisoryLock, LockSession, UnlockedSession};
pub use row_filter::RowFilter;
pub use row_stream::yielding;
