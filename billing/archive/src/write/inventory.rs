//! Compares the files that PostgreSQL lists with the files in the store, and deletes those that [`super::file_life`]
//! finds unneeded.

use std::collections::BTreeMap;

use clicktally_database::billing::known_files::{HOLE_SHA256, known_files};
use clicktally_database::billing::{ArchivedStream, IMPORTS, log_generations};
use clicktally_database::{AdvisoryLock, Database, LockSession};

use super::file_life::{PartitionFiles, Unnamed, Writer};
use super::file_name::{FileName, Partition, folder_of};
use super::nightly_verdicts;
use crate::error::ArchiveError;
use crate::store::ArchiveStore;

pub(super) struct Inventory(pub(super) BTreeMap<Partition, PartitionFiles>);

impl Inventory {
    /// A file whose size is not that of its row counts as damaged.
    pub(super) async fn take(database: &Database, store: &ArchiveStore) -> Result<Inventory, ArchiveError> {
        let mut partitions: BTreeMap<Partition, PartitionFiles> = BTreeMap::new();
        // Generations, rows and files are read in this order. So a file that is written meanwhile lies beyond the end of a
        // partition that has a writer.
        let (mut newest, mut sizes) = (BTreeMap::new(), BTreeMap::new());
        for stream in ArchivedStream::ALL {
            newest.insert(stream, log_generations(database, stream).await?.newest());
        }
        // Read before the rows, so that a review which commits meanwhile does not look lost.
        let nightly_end = nightly_verdicts::committed_end(store).await?;
        let known = known_files(database).await?;
        for stream in ArchivedStream::ALL {
            sizes.extend(store.sizes(folder_of(stream)).await?);
        }
        for known in known {
            let file = &known.file;
            let partition = Partition { stream: file.stream, generation: file.log_generation, shard: file.shard };
            let files = partitions.entry(partition).or_default();
            if file.sha256 != HOLE_SHA256 && sizes.get(&file.file).is_some_and(|bytes| *bytes != file.bytes) {
                files.damaged.insert(file.file.clone());
            }
            files.known.push(known);
        }
        for (name, file) in sizes.into_keys().filter_map(|file| Some((FileName::parse(&file)?, file))) {
            partitions.entry(name.partition).or_default().stored.insert(file, name);
        }
        for (partition, files) in &mut partitions {
            files.writer = match partition.generation {
                IMPORTS => Writer::Importer,
                generation if generation < newest[&partition.stream] => Writer::None,
                _ => Writer::Archiver,
            };
        }
        if let Some(files) = partitions.get_mut(&nightly_verdicts::PARTITION) {
            // Ignore later files: they belong to a review that is still running or was interrupted.
            let end = files.end().max(nightly_end);
            files.stored.retain(|_, name| name.offsets.end <= end);
            files.writer = Writer::None;
        }
        Ok(Inventory(partitions))
    }

    pub(super) fn unnamed(&self, wanted: &[Unnamed]) -> Vec<String> {
        let unnamed = self.0.values().flat_map(PartitionFiles::unnamed);
        unnamed.filter(|(_, fate)| wanted.contains(fate)).map(|(file, _)| file.to_owned()).collect()
    }
}

/// Deletes the orphans. Takes the compactor's lock, because a merged file looks like an orphan until it has its row.
///
/// # Errors
/// `Database`; `Store`.
#[clicktally_proto::boxed]
pub async fn remove_orphans(database: &Database, store: &ArchiveStore) -> Result<(), ArchiveError> {
    let mut session = database.lock(AdvisoryLock::Compactor).await?;
    delete_orphans(database, &mut session, store).await.map(drop)
}

/// Deletes the orphans, and returns the leftovers, which are kept. `session` holds the compactor's lock.
pub(crate) async fn delete_orphans(
    database: &Database,
    session: &mut LockSession,
    store: &ArchiveStore,
) -> Result<Vec<String>, ArchiveError> {
    store.remove_abandoned().await?;
    let inventory = Inventory::take(database, store).await?;
    let (mut orphans, mut importer) = (inventory.unnamed(&[Unnamed::Orphan]), None);
    let has_imports = !inventory.unnamed(&[Unnamed::OfImport]).is_empty();
    if !orphans.is_empty() || has_imports {
        // Wait for readers, which may have listed a file before it was rewritten.
        database.wait_for_archive_readers().await?;
    }
    if has_imports {
        importer = database.try_lock(AdvisoryLock::Importer).await?;
    }
    if importer.is_some() {
        // An import may have ended meanwhile.
        orphans = Inventory::take(database, store).await?.unnamed(&[Unnamed::Orphan, Unnamed::OfImport]);
    }
    for orphan in orphans {
        session.require_held().await?;
        store.remove(&orphan).await?;
    }
    Ok(inventory.unnamed(&[Unnamed::Leftover]))
}
