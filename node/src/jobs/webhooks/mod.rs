//! Tells advertisers and the operator of budgets, pauses and invoices (docs/guides/webhooks.md).

pub mod condition;
mod events;
pub mod post;
mod sender;

use std::sync::Arc;

use clicktally_database::Database;
use clicktally_raft_store::group::Group;
use clicktally_runtime::job::Jobs;
use clicktally_stream::sink::postgres_tables::OwnCluster;

use self::events::{Events, SwitchOff};
use self::sender::Sender;
use super::cluster_job::start_locked;
use crate::config::{Config, Role};

pub(super) use self::sender::register_metrics;

pub(super) fn start(jobs: &Jobs, config: &Config, database: &Database, groups: &Arc<[Group]>, own: &OwnCluster) {
    // The primary region has the budgets and the invoices.
    if !config.has(Role::Serve) || config.region.is_secondary() {
        return;
    }
    let settings = &config.webhooks;
    if !settings.is_on() {
        start_locked(jobs, database, SwitchOff(Arc::clone(own)));
        return;
    }
    jobs.start(Events {
        database: database.clone(),
        groups: Arc::clone(groups),
        own: Arc::clone(own),
        clock: Arc::clone(&jobs.clock),
        settings: settings.clone(),
        owner: None,
    });
    jobs.start(Sender::new(database.clone(), settings.clone(), Arc::clone(own), Arc::clone(&jobs.clock)));
}
