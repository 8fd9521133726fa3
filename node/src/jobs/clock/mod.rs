//! Keeps a wrong clock from deleting data, and forgets its times once it is right.

mod horizon;
mod log_expiry;
mod rewind;

use std::sync::Arc;

use clicktally_database::Database;
use clicktally_raft_store::group::Group;
use clicktally_runtime::job::Jobs;
use clicktally_stream::log_clock::LogClock;

pub(crate) use self::horizon::horizon_fault;
use crate::config::Config;

pub(super) fn start(
    jobs: &Jobs,
    config: &Config,
    database: &Database,
    groups: &Arc<[Group]>,
    log_clock: Arc<LogClock>,
) {
    let (clock, first) = (&jobs.clock, &groups[0]);
    jobs.start(horizon::HorizonSteps::new(database.clone(), first.clone(), Arc::clone(clock)));
    jobs.start(rewind::Rewind { database: database.clone(), groups: Arc::clone(groups), log_clock });
    jobs.start(log_expiry::LogExpiry::new(config, database.clone(), first.clone(), Arc::clone(clock)));
}
