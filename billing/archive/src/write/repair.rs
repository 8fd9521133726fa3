//! What an operator does about lost and damaged files.

use crate::report_files::ReportFiles;
use clicktally_database::billing::known_files::{Life, known_files};
use clicktally_database::reports::files::{current_files, note_lost_files};
use clicktally_database::{AdvisoryLock, Database, attribution};

use super::attribution_files::{ATTRIBUTION_FOLDER, note_lost_attribution};
use super::inventory::delete_orphans;
use super::relink::{RelinkOptions, Relinked, relink};
use super::verify::fault_of;
use crate::error::ArchiveError;
use crate::store::ArchiveStore;

/// Repairs the archive: rebuilds missing files where possible, and deletes the files that are then unneeded. With an
/// operator's decision, it gives up the rest and deletes the unusable files, because no erasure would reach them. Marks
/// a day as incomplete if its reports lost a file, or were computed without clicks that are now recovered. Waits for
/// the compactor's lock.
///
/// # Errors
/// `NotDamaged`; `Database`; `Store`; `Log`.
#[clicktally_proto::boxed]
pub async fn repair<'a>(
    database: &'a Database,
    store: &ArchiveStore,
    options: RelinkOptions<'a>,
) -> Result<Relinked, ArchiveError> {
    let mut session = database.lock(AdvisoryLock::Compactor).await?;
    let known = if options.damaged.is_empty() { Vec::new() } else { known_files(database).await? };
    let is_report = |file: &&String| file.starts_with("reports/") || file.starts_with(ATTRIBUTION_FOLDER);
    for file in options.damaged.iter().filter(|file| !is_report(file)) {
        let named = known.iter().find(|known| known.file.file == *file && known.life != Life::Expired);
        let Some(named) = named else { return Err(ArchiveError::NotDamaged { file: file.clone() }) };
        fault_of(store, &named.file).await?.ok_or_else(|| ArchiveError::NotDamaged { file: file.clone() })?;
    }
    let mut relinked = relink(database, &mut session, store, options).await?;
    for leftover in delete_orphans(database, &mut session, store).await? {
        if options.decision.is_some() {
            session.require_held().await?;
            tracing::warn!(file = leftover, "deleting a file of the archive that cannot be used");
            store.remove(&leftover).await?;
        } else if !relinked.missing.contains(&leftover) {
            relinked.missing.push(leftover);
        }
    }
    let mut damaged = current_files(database).await?;
    damaged.extend(attribution::current_files(database).await?);
    damaged.retain(|copy| options.damaged.contains(&copy.file));
    let is_unknown = |file: &&String| is_report(file) && damaged.iter().all(|copy| copy.file != **file);
    if let Some(file) = options.damaged.iter().find(is_unknown) {
        tracing::warn!(file, "no report uses a file of this name; a node may have made it again already");
    }
    for copy in &damaged {
        if store.size(&copy.file).await?.is_some() && store.sha256(&copy.file).await? == copy.sha256 {
            return Err(ArchiveError::NotDamaged { file: copy.file.clone() });
        }
    }
    note_lost_files(&ReportFiles::beside(database, store), options.damaged).await?;
    if let Some(warning) = note_lost_attribution(database, store, options.damaged).await? {
        tracing::warn!("{warning}");
    }
    Ok(relinked)
}
