//! Stores what pixels have counted, sums batches of impressions, and bounds what they leave behind.

mod old_rows;
pub(crate) mod pixels;
mod sums;

use clicktally_archive::ReportFiles;
use clicktally_runtime::job::Jobs;

use super::archive::Archiving;
use super::cluster_job::start_locked;

/// The jobs of a node with the role `archive`.
pub(super) fn start(jobs: &Jobs, archiving: &Archiving) {
    let database = ReportFiles::attach_at(&archiving.database, archiving.config.archive_location());
    start_locked(jobs, &database, sums::ImpressionSums(archiving.own.clone()));
    start_locked(jobs, &database, old_rows::OldImpressions { archiving: archiving.clone(), done_in: None });
}
