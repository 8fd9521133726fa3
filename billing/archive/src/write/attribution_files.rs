//! The life of the files with the results of attribution. `billing.attribution_file` lists them.

use std::collections::BTreeSet;

use clicktally_database::attribution::{current_files, forget_lost_files, kept_files};
use clicktally_database::{Database, LockSession};

use crate::error::ArchiveError;
use crate::store::ArchiveStore;

pub const ATTRIBUTION_FOLDER: &str = "attribution";

/// Deletes the files of runs that broke off, and the files that were replaced or expired a week ago. The session holds
/// `AdvisoryLock::Attribution`.
///
/// # Errors
/// `Database`; `Store`.
#[clicktally_proto::boxed]
pub async fn remove_unused_attribution(session: &mut LockSession, store: &ArchiveStore) -> Result<(), ArchiveError> {
    let mut unused = store.files(ATTRIBUTION_FOLDER).await?;
    // This query proves that the lock was still held during the listing.
    let kept = BTreeSet::from_iter(kept_files(session).await?);
    unused.retain(|file| !kept.contains(file));
    store.remove_all(unused).await
}

/// Schedules attribution again for the days whose files are missing or in `damaged`. Returns a warning for the operator
/// if there are any.
///
/// # Errors
/// `Database`; `Store`; `OtherArchive`.
#[clicktally_proto::boxed]
pub async fn note_lost_attribution(
    database: &Database,
    store: &ArchiveStore,
    damaged: &[String],
) -> Result<Option<String>, ArchiveError> {
    let mut lost = Vec::from_iter(current_files(database).await?.into_iter().map(|file| file.file));
    let stored = BTreeSet::from_iter(store.files(ATTRIBUTION_FOLDER).await?);
    // Check the archive's id first, so that an unmounted folder is not mistaken for lost files.
    store.require_identity().await?;
    lost.retain(|file| !stored.contains(file) || damaged.contains(file));
    let days = forget_lost_files(database, &lost).await?;
    Ok(days.iter().min().map(|first| {
        format!(
            "the archive lacks credits by ad or paths of {} days, from {first} on: the next attribution computes them \
             again, but a closed day needs `clicktally attribution run --day`",
            days.len()
        )
    }))
}
