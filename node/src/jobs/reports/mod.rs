//! Sums the final minutes of reports, and deletes old rows.

mod retention;
mod roll_ups;

use std::sync::Arc;

use clicktally_database::Database;
use clicktally_runtime::job::Jobs;
use clicktally_stream::sink::postgres_tables::OwnCluster;

use super::cluster_job::start_locked;
use crate::config::Config;

pub(super) fn start(jobs: &Jobs, config: &Config, database: &Database, own: &OwnCluster) {
    start_locked(jobs, database, roll_ups::RollUps { own: Arc::clone(own), groups: config.cluster.groups });
    start_locked(jobs, database, retention::Retention { own: Arc::clone(own), days: config.reports.retention() });
}
