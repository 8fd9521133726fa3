//! Carries out erasures and opt-outs, and lets personal data expire.

pub mod erasure;
mod expiry;
pub mod log_retention;

use std::time::Duration;

use clicktally_runtime::job::Jobs;

use super::archive::Archiving;
use super::cluster_job::start_locked;

/// The jobs that change the archive. The server starts the others, which need no archive.
pub(super) fn start(jobs: &Jobs, archiving: &Archiving) {
    // A node that has just started has more urgent work than the index.
    let index_at = archiving.clock.monotonic() + Duration::from_secs(60);
    start_locked(
        jobs,
        &archiving.database,
        erasure::Eraser { archiving: archiving.clone(), is_reloaded: false, index_at },
    );
    start_locked(jobs, &archiving.database, expiry::ArchiveExpiry(archiving.clone()));
}
