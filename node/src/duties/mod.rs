//! A node's duties besides counting, each at its own pace: the connection to PostgreSQL, the work that waits for it,
//! and the check of the log's topics.

pub mod alerts;
pub mod archive;
pub mod cluster_file;
pub mod compaction;
pub mod database;
pub mod heartbeat;
pub mod log_topics;
pub mod nights;
pub mod reconciliation;
pub mod requests;
pub mod retention;
pub mod roll_ups;
mod turns;
