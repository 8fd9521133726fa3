//! One database describes one archive. Both hold the same id, and every opener compares them.
//!
//! Without that check, nodes with different locations would each write a part of the manifest's files, and none could
//! bill. A copy of the archive has the same id, and is known by the files that it lacks. A fresh copy lacks none, but is
//! in another *place* than the one that the nodes have recorded. Only a node or a restore moves the archive, so a command
//! accepts another place only if a running node answers a roll call there.

use clicktally_database::billing::archive_identity::{
    ArchiveIdentity, archive_identity, draw_archive_id, last_written_files, name_archive, newest_archived_file,
    note_place,
};
use clicktally_database::{AdvisoryLock, Database};

use crate::error::ArchiveError;
use crate::store::{ArchiveStore, ID_FILE};

/// A test file that [`ArchiveStore::examine`] writes and deletes.
const PROBE_FILE: &str = "doctor-probe";

impl ArchiveStore {
    /// Opens the archive that the database describes. The first call stores the same id in the archive and the
    /// database. Each later write checks the id again, so that nothing is written to a folder whose disk is unmounted.
    ///
    /// # Errors
    /// `OtherArchive`; as [`ArchiveStore::open`]; `Store`; `Database`.
    #[clicktally_proto::boxed]
    pub async fn open_own(location: &str, database: &Database) -> Result<ArchiveStore, ArchiveError> {
        let store = ArchiveStore::open(location)?;
        let identity = match archive_identity(database).await? {
            Some(identity) => identity,
            None => store.adopt(database).await?,
        };
        let store = store.with_identity(identity);
        store.require_identity().await?;
        Ok(store)
    }

    /// As [`ArchiveStore::open_own`], and also refuses a copy of the archive that lacks what any node has written last.
    /// For the frequent checks of a node, which would answer its own roll call.
    ///
    /// # Errors
    /// As [`ArchiveStore::open_own`].
    #[clicktally_proto::boxed]
    pub async fn open_current(location: &str, database: &Database) -> Result<ArchiveStore, ArchiveError> {
        let store = ArchiveStore::open_own(location, database).await?;
        store.require_last_files(database).await?;
        Ok(store)
    }

    /// As [`ArchiveStore::open_current`], and also refuses a copy that the running nodes do not use. Whatever bills opens
    /// the archive so.
    ///
    /// # Errors
    /// As [`ArchiveStore::open_own`].
    #[clicktally_proto::boxed]
    pub async fn open_shared(location: &str, database: &Database) -> Result<ArchiveStore, ArchiveError> {
        let store = ArchiveStore::open_current(location, database).await?;
        store.require_use_by_nodes(database).await?;
        Ok(store)
    }

    /// Records that the archive is here now.
    #[clicktally_proto::boxed]
    pub async fn note_place(&self, database: &Database) -> Result<(), ArchiveError> {
        Ok(note_place(database, &self.place().await?).await?)
    }

    /// The location, with the time and the tag of the file with the id. A folder's tag has the file's inode, so a copy of
    /// its files has another place even under the same path on another machine.
    async fn place(&self) -> Result<String, ArchiveError> {
        let file = self.head(ID_FILE).await?.ok_or_else(|| self.other_archive(format!("it has no {ID_FILE}")))?;
        let (written_s, tag) = (file.last_modified.timestamp(), file.e_tag.unwrap_or_default());
        Ok(format!("{} ({ID_FILE} {written_s}-{tag})", self.location()))
    }

    /// Fails where [`ArchiveStore::open_shared`] or a write would. Creates no folder and assigns no id.
    ///
    /// # Errors
    /// As [`ArchiveStore::open_own`]; `Folder`.
    #[clicktally_proto::boxed]
    pub async fn examine(location: &str, database: Option<&Database>) -> Result<(), ArchiveError> {
        let (identity, newest) = match database {
            Some(database) => (archive_identity(database).await?, newest_archived_file(database).await?),
            None => (None, None),
        };
        if ArchiveStore::is_absent_folder(location) {
            let is_new = identity.is_none() && newest.is_none();
            return if is_new { Ok(()) } else { Err(absent_folder(location)) };
        }
        let mut store = ArchiveStore::open(location)?;
        if let Some((identity, database)) = identity.zip(database) {
            store = store.with_identity(identity);
            store.require_identity().await?;
            store.require_last_files(database).await?;
            store.require_use_by_nodes(database).await?;
        } else {
            store.require_file(newest).await?;
        }
        store.put(PROBE_FILE, Vec::new()).await?;
        store.remove(PROBE_FILE).await?;
        store.files(PROBE_FILE).await.map(drop)
    }

    /// Compares the location with the archive that the database describes, and changes nothing. Returns `false` while
    /// the database describes none. An archive whose id is lost or damaged is recognised by its newest file.
    ///
    /// # Errors
    /// As [`ArchiveStore::open_own`].
    #[clicktally_proto::boxed]
    pub async fn is_described(location: &str, database: &Database) -> Result<bool, ArchiveError> {
        let Some(identity) = archive_identity(database).await? else { return Ok(false) };
        if ArchiveStore::is_absent_folder(location) {
            return Err(absent_folder(location));
        }
        let store = ArchiveStore::open(location)?.with_identity(identity);
        let Err(error) = store.require_identity().await else { return Ok(true) };
        match newest_archived_file(database).await? {
            Some(file) if store.size(&file).await?.is_some() => Ok(true),
            _ => Err(error),
        }
    }

    /// Whether a cluster has written campaigns or clicks to the location. Creates no folder.
    ///
    /// # Errors
    /// As [`ArchiveStore::open`]; `Store`.
    #[clicktally_proto::boxed]
    pub async fn has_records(location: &str) -> Result<bool, ArchiveError> {
        if ArchiveStore::is_absent_folder(location) {
            return Ok(false);
        }
        Ok(ArchiveStore::open(location)?.folders().await?.iter().any(|folder| folder == "raw" || folder == "catalogue"))
    }

    /// Links this archive to the database. An archive that predates ids is recognised by its newest file. An archive
    /// with an id keeps it, because the database may be new or an older copy.
    async fn adopt(&self, database: &Database) -> Result<ArchiveIdentity, ArchiveError> {
        let mut session = database.lock(AdvisoryLock::ArchiveIdentity).await?;
        if let Some(identity) = archive_identity(database).await? {
            return Ok(identity);
        }
        self.require_file(newest_archived_file(database).await?).await?;
        let id = match self.found_id().await? {
            Some(id) => id,
            None => {
                let id = draw_archive_id(&mut session).await?;
                self.put(ID_FILE, format!("{id}\n").into_bytes()).await?;
                id
            }
        };
        let identity = ArchiveIdentity { id, location: self.place().await? };
        name_archive(&mut session, &identity).await?;
        Ok(identity)
    }

    async fn require_file(&self, file: Option<String>) -> Result<(), ArchiveError> {
        match file {
            Some(file) if self.size(&file).await?.is_none() => Err(self.lacks(&file)),
            _ => Ok(()),
        }
    }

    async fn require_last_files(&self, database: &Database) -> Result<(), ArchiveError> {
        for file in last_written_files(database).await? {
            // A compaction or an erasure may have replaced the file meanwhile.
            if self.size(&file).await?.is_none() && last_written_files(database).await?.contains(&file) {
                return Err(self.lacks(&file));
            }
        }
        Ok(())
    }

    /// A roll call takes seconds, so the recorded place needs none.
    async fn require_use_by_nodes(&self, database: &Database) -> Result<(), ArchiveError> {
        let Some(ArchiveIdentity { location, .. }) = archive_identity(database).await? else { return Ok(()) };
        // Release 0.4.0 has recorded only the location.
        if location == self.place().await? || location == self.location() {
            return Ok(());
        }
        let location = location.rsplit_once(&format!(" ({ID_FILE} ")).map_or(&*location, |(location, _)| location);
        let detail = if !database.is_taken(AdvisoryLock::Archiver).await? {
            format!("it is a copy of {location} (if you have moved the archive here, start a node first)")
        } else if self.has_writer().await? {
            return Ok(());
        } else {
            format!("it is a copy of {location}, because the running nodes do not answer in it")
        };
        Err(self.other_archive(detail))
    }

    fn lacks(&self, file: &str) -> ArchiveError {
        self.other_archive(format!(
            "it lacks {file}, one of the newest files of the manifest \
             (if only that file is lost, run `clicktally archive repair`)"
        ))
    }
}

fn absent_folder(location: &str) -> ArchiveError {
    let detail = "the folder does not exist, and PostgreSQL describes an archive".to_owned();
    ArchiveError::OtherArchive { location: location.into(), detail }
}
