//! Sums the final minutes of reports, moves old days to the archive, and deletes old rows.

mod billed_amounts;
mod cold_days;
pub(super) mod marks;
mod retention;
mod roll_ups;

use super::archive::Archiving;
use std::sync::Arc;

use clicktally_database::Database;
use clicktally_runtime::job::Jobs;
use clicktally_stream::sink::postgres_tables::OwnCluster;

use super::cluster_job::start_locked;
use crate::config::Config;

pub use cold_days::count_incomplete;

pub(super) fn start(jobs: &Jobs, config: &Config, database: &Database, own: &OwnCluster) {
    let reports = config.report_store(database);
    let roll_ups = roll_ups::RollUps { own: Arc::clone(own), groups: config.cluster.groups, reports, runs: 0 };
    start_locked(jobs, database, roll_ups);
    start_locked(jobs, database, retention::Retention { own: Arc::clone(own), config: config.clone() });
}

/// The jobs that need the archive.
pub(super) fn start_with_archive(jobs: &Jobs, archiving: &Archiving) {
    start_locked(jobs, &archiving.database, billed_amounts::BilledAmounts(archiving.clone()));
    start_locked(jobs, &archiving.database, cold_days::ColdDays(archiving.clone()));
    start_locked(jobs, &archiving.database, cold_days::IncompleteDays { archiving: archiving.clone(), failure: None });
}
