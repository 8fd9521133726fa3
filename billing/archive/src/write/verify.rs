//! Reads the whole archive again, and says whether it is what its manifest says.

use std::collections::{BTreeMap, BTreeSet};

use clicktally_archive_file::{FileFacts, inspect};
use clicktally_database::billing::compaction::{replaced_files_of_runs, stored_files};
use clicktally_database::billing::expired_files::expired_files;
use clicktally_database::billing::{ArchivedStream, IMPORTS, ManifestFile, all_files};
use clicktally_database::{AdvisoryLock, Database, LockSession};
use clicktally_proto::identity::shard_key::ShardId;
use serde::Serialize;

use super::buffer::place_in_log;
use super::successors::record_files;
use crate::error::ArchiveError;
use crate::store::{ArchiveStore, require_hash, sha256_of};

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct VerifiedArchive {
    pub files: u64,
    pub rows: u64,
    /// Empty if every file holds what the manifest says.
    pub faults: Vec<ArchiveFault>,
    /// Files that PostgreSQL does not know. An archiver or a compactor that dies leaves one, and no query reads it.
    pub orphans: Vec<String>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct ArchiveFault {
    pub file: String,
    pub fault: String,
}

/// Compares every file with its row in the manifest: its hash, its rows, and the offsets of its records. The files of a
/// shard must follow each other without gap or overlap. Replaced files that a run names are compared as well.
///
/// # Errors
/// `Database`; `Store`, unless a single file is absent, which is a fault.
#[clicktally_proto::boxed]
pub async fn verify_archive(database: &Database, store: &ArchiveStore) -> Result<VerifiedArchive, ArchiveError> {
    let mut found = VerifiedArchive::default();
    let _held = database.hold_archive_files().await?;
    let files = all_files(database).await?;
    let expired = expired_files(database).await?;
    for (place, file) in files.iter().enumerate() {
        if expired.contains(&file.file) {
            continue;
        }
        let before = place.checked_sub(1).map(|before| &files[before]);
        let faults = gap_between(before, file).into_iter().chain(fault_of(store, file).await?);
        found.faults.extend(faults.map(|fault| ArchiveFault { file: file.file.clone(), fault }));
        found.files += 1;
        found.rows += file.rows;
    }
    for file in replaced_files_of_runs(database).await? {
        found.faults.extend(fault_of(store, &file).await?.map(|fault| ArchiveFault { file: file.file, fault }));
    }
    found.orphans = Unnamed::find(database, store).await?.orphans;
    Ok(found)
}

/// Deletes the orphans. Waits for the compactor: a merged file looks like one until it has its row.
///
/// # Errors
/// `Database`; `Store`.
pub async fn remove_orphans(database: &Database, store: &ArchiveStore) -> Result<(), ArchiveError> {
    let mut session = database.lock(AdvisoryLock::Compactor).await?;
    delete_orphans(database, &mut session, store).await
}

/// `session` is the compactor's.
pub(super) async fn delete_orphans(
    database: &Database,
    session: &mut LockSession,
    store: &ArchiveStore,
) -> Result<(), ArchiveError> {
    let (mut unnamed, mut importer) = (Unnamed::find(database, store).await?, None);
    if unnamed.orphans.is_empty() && unnamed.of_imports.is_empty() {
        return Ok(());
    }
    // They may have listed a file before it was rewritten.
    database.wait_for_archive_readers().await?;
    if !unnamed.of_imports.is_empty() {
        importer = database.try_lock(AdvisoryLock::Importer).await?;
    }
    if importer.is_some() {
        // An import may have ended meanwhile.
        unnamed = Unnamed::find(database, store).await?;
        unnamed.orphans.append(&mut unnamed.of_imports);
    }
    for orphan in unnamed.orphans {
        session.require_held().await?;
        store.remove(&orphan).await?;
    }
    Ok(())
}

/// Files of the store that PostgreSQL does not name.
#[derive(Default)]
struct Unnamed {
    orphans: Vec<String>,
    /// They are orphans unless an import is running.
    of_imports: Vec<String>,
}

impl Unnamed {
    async fn find(database: &Database, store: &ArchiveStore) -> Result<Unnamed, ArchiveError> {
        // The ends are read first, so that every file before them is known.
        let mut ends: BTreeMap<(ArchivedStream, u32, ShardId), u64> = BTreeMap::new();
        for file in all_files(database).await? {
            ends.insert((file.stream, file.log_generation, file.shard), file.offset_to);
        }
        let known: BTreeSet<String> = stored_files(database).await?.into_iter().map(|file| file.file).collect();
        let found = record_files(store).await?;
        // An older copy of PostgreSQL names files that were merged or rewritten since. A file beside one that is gone may
        // be the only copy of its records.
        let incomplete: BTreeSet<&str> = known.difference(&found).map(|file| folder_in(file)).collect();
        let mut unnamed = Unnamed::default();
        for file in found.difference(&known).filter(|file| !incomplete.contains(folder_in(file))) {
            let Some((stream, log, shard, from)) = place_in_log(file) else { continue };
            // The archiver continues where the manifest ends, and names files by their offsets. So it never writes a
            // name from before that end again. Any other file may get its row at any moment.
            if ends.get(&(stream, log, shard)).is_some_and(|end| from < *end) {
                unnamed.orphans.push(file.clone());
            } else if log == IMPORTS {
                unnamed.of_imports.push(file.clone());
            }
        }
        Ok(unnamed)
    }
}

fn folder_in(file: &str) -> &str {
    file.rsplit_once('/').map_or("", |(folder, _)| folder)
}

fn gap_between(before: Option<&ManifestFile>, file: &ManifestFile) -> Option<String> {
    let of_log = |file: &ManifestFile| (file.stream, file.shard, file.log_generation);
    let due = before.filter(|before| of_log(before) == of_log(file)).map_or(0, |before| before.offset_to);
    (file.offset_from != due).then(|| format!("it begins at offset {}, expected {due}", file.offset_from))
}

async fn fault_of(store: &ArchiveStore, file: &ManifestFile) -> Result<Option<String>, ArchiveError> {
    let Some(content) = store.read_if_present(&file.file).await? else { return Ok(Some("it is gone".to_owned())) };
    let file = file.clone();
    let judged = tokio::task::spawn_blocking(move || match require_hash(&file, sha256_of(&content)) {
        Err(error) => Some(error.to_string()),
        Ok(()) => match inspect(&content) {
            Err(error) => Some(error.to_string()),
            Ok(facts) => fault_in(&facts, &file),
        },
    });
    Ok(judged.await?)
}

fn fault_in(facts: &FileFacts, file: &ManifestFile) -> Option<String> {
    let FileFacts { rows, offsets, is_in_order } = facts;
    let span = file.offset_from..file.offset_to;
    if *rows != file.rows {
        return Some(format!("it has {rows} rows, and the manifest says {}", file.rows));
    }
    if let Some(offsets) = offsets
        && !(span.contains(offsets.start()) && span.contains(offsets.end()))
    {
        return Some(format!("it has offsets {offsets:?}, and the manifest says {span:?}"));
    }
    (!is_in_order).then(|| "its records are not in the order of the log".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sample_file::sample_file;

    fn file(shard: u16, offset_from: u64, offset_to: u64) -> ManifestFile {
        sample_file(shard, offset_from..offset_to, 0)
    }

    #[test]
    fn what_is_missing_between_two_files_is_named() {
        assert_eq!(gap_between(None, &file(0, 0, 5)), None);
        assert_eq!(gap_between(Some(&file(0, 0, 5)), &file(0, 5, 9)), None);
        assert_eq!(gap_between(Some(&file(0, 0, 5)), &file(1, 0, 9)), None);
        assert!(gap_between(Some(&file(0, 0, 5)), &file(0, 6, 9)).unwrap().contains("expected 5"));
        assert!(gap_between(None, &file(0, 1, 5)).unwrap().contains("expected 0"));
    }

    #[test]
    fn a_file_with_other_records_than_its_row_is_named() {
        let facts = |rows, offsets, is_in_order| FileFacts { rows, offsets, is_in_order };
        let fault = |facts| fault_in(&facts, &file(0, 5, 9));
        assert_eq!(fault(facts(2, Some(5..=8), true)), None);
        assert!(fault(facts(3, Some(5..=8), true)).unwrap().contains("3 rows"));
        assert!(fault(facts(2, Some(4..=8), true)).unwrap().contains("4..=8"));
        assert!(fault(facts(2, Some(5..=9), true)).unwrap().contains("5..=9"));
        assert!(fault(facts(2, Some(5..=8), false)).unwrap().contains("order"));
    }
}
