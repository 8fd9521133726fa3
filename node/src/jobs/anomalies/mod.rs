//! Finds spikes and drops of clicks, and reports them (docs/guides/anomalies.md).

mod detection;
mod watch;
pub mod watchlist;
mod webhook;

use std::sync::Arc;

use clicktally_database::Database;
use clicktally_raft_store::group::Group;
use clicktally_runtime::job::Jobs;
use clicktally_stream::sink::postgres_tables::OwnCluster;

use super::cluster_job::start_locked;
use crate::config::{Config, Role};

pub(super) use self::watch::register_metrics;

pub(super) fn start(jobs: &Jobs, config: &Config, database: &Database, groups: &Arc<[Group]>, own: &OwnCluster) {
    let settings = &config.anomalies;
    if !settings.enabled || !config.has(Role::Serve) {
        return;
    }
    jobs.start(watch::Watch {
        database: database.clone(),
        groups: Arc::clone(groups),
        clock: Arc::clone(&jobs.clock),
        counting_lag_max_ms: config.budget.counting_lag_max_ms,
    });
    jobs.start(detection::Detection::new(
        database.clone(),
        Arc::clone(groups),
        Arc::clone(own),
        Arc::clone(&jobs.clock),
    ));
    if !settings.webhook_url_file.is_empty() {
        start_locked(jobs, database, webhook::Webhook { settings: settings.clone(), clock: Arc::clone(&jobs.clock) });
    }
}
