//! Stores what pixels have counted, sums batches of impressions, and bounds what they leave behind.

mod old_rows;
pub(crate) mod pixels;
mod sums;

use clicktally_runtime::job::Jobs;

use super::archive::Archiving;
use super::cluster_job::start_locked;

/// The jobs of a node with the role `archive`.
pub(super) fn start(jobs: &Jobs, archiving: &Archiving) {
    let reports = archiving.config.report_store(&archiving.database);
    start_locked(jobs, &reports, sums::ImpressionSums { reports: reports.clone(), own: archiving.own.clone() });
    let old = old_rows::OldImpressions { archiving: archiving.clone(), reports: reports.clone(), done_in: None };
    start_locked(jobs, &reports, old);
}
