//! The audit log of requests, and this node's heartbeat in PostgreSQL.

mod heartbeat;
mod request_expiry;
pub(super) mod requests;

use clicktally_database::Database;
use clicktally_runtime::job::Jobs;

use crate::config::Config;

pub(super) fn start(jobs: &Jobs, config: &Config, database: &Database) {
    jobs.start(heartbeat::PostgresHeartbeat::new(database.clone(), config.node.id));
    jobs.start(request_expiry::RequestExpiry { database: database.clone(), config: config.clone() });
}
