//! Reads the whole archive again, and says whether it is what its manifest says.

use std::collections::BTreeMap;

use clicktally_archive_file::inspect;
use clicktally_database::billing::known_files::{KnownFile, Life, known_files};
use clicktally_database::billing::{ArchivedStream, ManifestFile};
use clicktally_database::reports::files::current_files;
use clicktally_database::{Database, attribution};
use serde::Serialize;

use super::attribution_files::ATTRIBUTION_FOLDER;
use super::file_life::Unnamed;
use super::file_name::folder_of;
use super::inventory::Inventory;
use crate::copy::Manifest;
use crate::error::ArchiveError;
use crate::manifest::{fault_in, gap_between};
use crate::store::{ArchiveStore, require_hash, sha256_of};

const GONE: &str = "it is gone";

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct VerifiedArchive {
    pub files: u64,
    pub rows: u64,
    /// Empty if billing, proofs and erasures can read every file that they need.
    pub faults: Vec<ArchiveFault>,
    /// Files that PostgreSQL does not know. An archiver or a compactor that dies leaves one, and no query reads it.
    pub orphans: Vec<String>,
    /// Lost files that an operator has given up. They are no fault.
    pub given_up: Vec<String>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct ArchiveFault {
    pub file: String,
    pub fault: String,
}

/// Compares every file with its row in the manifest: its hash, its rows, and the offsets of its records. The files of a
/// shard must follow each other without gap or overlap. The parts of merged files are compared as well.
///
/// # Errors
/// `Database`; `Store`, unless a single file is absent, which is a fault.
#[clicktally_proto::boxed]
pub async fn verify_archive(database: &Database, store: &ArchiveStore) -> Result<VerifiedArchive, ArchiveError> {
    let mut found = VerifiedArchive::default();
    let _held = database.hold_archive_files().await?;
    let inventory = Inventory::take(database, store).await?;
    for partition in inventory.0.values() {
        let mut before = None;
        for KnownFile { file, life, is_in_manifest, .. } in &partition.known {
            let mut faults = Vec::new();
            if *is_in_manifest {
                faults.extend(gap_between(before.replace(file), file));
            }
            match life {
                Life::Expired => {}
                Life::GivenUp => found.given_up.push(file.file.clone()),
                // A missing part is not a fault, because the compactor may have deleted it meanwhile.
                Life::Merged { is_billed: false } => {
                    faults.extend(fault_of(store, file).await?.filter(|fault| fault != GONE))
                }
                Life::Merged { is_billed: true } => faults.extend(fault_of(store, file).await?),
                Life::Listed => {
                    faults.extend(fault_of(store, file).await?);
                    (found.files, found.rows) = (found.files + 1, found.rows + file.rows);
                }
            }
            found.faults.extend(faults.into_iter().map(|fault| ArchiveFault { file: file.file.clone(), fault }));
        }
    }
    for copy in [current_files(database).await?, attribution::current_files(database).await?].concat() {
        let fault = match store.size(&copy.file).await? {
            None => Some(GONE),
            Some(_) => (store.sha256(&copy.file).await? != copy.sha256).then_some("it differs from its hash"),
        };
        found.faults.extend(fault.map(|fault| ArchiveFault { file: copy.file, fault: fault.to_owned() }));
    }
    let unlisted = |file| ArchiveFault { file, fault: "it has records that the manifest lacks".to_owned() };
    found.faults.extend(inventory.unnamed(&[Unnamed::Leftover]).into_iter().map(unlisted));
    found.orphans = inventory.unnamed(&[Unnamed::Orphan]);
    Ok(found)
}

/// The files that PostgreSQL relies on, and which of them the archive at `location` lacks. It only lists the archive, and
/// creates nothing.
///
/// # Errors
/// `OtherArchive`; `Database`; `Store`.
#[clicktally_proto::boxed]
pub async fn manifest_of(database: &Database, location: &str) -> Result<Manifest, ArchiveError> {
    if ArchiveStore::is_absent_folder(location) {
        return Err(ArchiveError::OtherArchive { location: location.into(), detail: "no such folder".to_owned() });
    }
    let store = ArchiveStore::open_own(location, database).await?;
    let mut missing = needed_files(database).await?;
    let sha256 = missing.iter().map(|((file, _), sha256)| (file.clone(), sha256.clone())).collect();
    for folder in ArchivedStream::ALL.map(folder_of).into_iter().chain(["reports", ATTRIBUTION_FOLDER]) {
        for stored in store.sizes(folder).await? {
            missing.remove(&stored);
        }
    }
    // A file may have been replaced and deleted meanwhile.
    let needed = if missing.is_empty() { BTreeMap::new() } else { needed_files(database).await? };
    let missing = missing.into_keys().filter(|file| needed.contains_key(file)).map(|(file, _)| file).collect();
    Ok(Manifest { sha256, missing })
}

/// The SHA-256 of each file that PostgreSQL relies on, keyed by the file's name and size.
async fn needed_files(database: &Database) -> Result<BTreeMap<(String, u64), String>, ArchiveError> {
    let copies = [current_files(database).await?, attribution::current_files(database).await?].concat();
    let mut known = known_files(database).await?;
    known.retain(|known| matches!(known.life, Life::Listed | Life::Merged { is_billed: true }));
    let copies = copies.into_iter().map(|copy| ((copy.file, copy.bytes.cast_unsigned()), copy.sha256));
    Ok(known.into_iter().map(|known| ((known.file.file, known.file.bytes), known.file.sha256)).chain(copies).collect())
}

pub(super) async fn fault_of(store: &ArchiveStore, file: &ManifestFile) -> Result<Option<String>, ArchiveError> {
    let Some(content) = store.read_if_present(&file.file).await? else { return Ok(Some(GONE.to_owned())) };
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
