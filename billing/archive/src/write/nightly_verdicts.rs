//! The files of verdicts that the tasks of a review write. They are one partition of a generation of their own, so
//! readers, erasure, expiry and repair treat them as any other file of verdicts.
//!
//! *Promises*: all files of a review enter the manifest together. *On restart*: the files of an interrupted review are
//! ignored, and the next review deletes them. The store remembers where the committed files end, so those that
//! PostgreSQL has lost are relinked and never deleted.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use clicktally_archive_file::EncodedFile;
use clicktally_database::billing::manifest::archived_offsets_of;
use clicktally_database::billing::nightly_verdicts::add_files;
use clicktally_database::billing::{ArchivedStream, NIGHTLY_VERDICTS, NewFile};
use clicktally_database::{AdvisoryLock, Database, Day, LockSession};
use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::identity::shard_key::ShardId;

use super::buffer::hour_of;
use super::file_name::{FileName, Partition, folder_of, successor_name};
use crate::error::ArchiveError;
use crate::store::{ArchiveStore, sha256_of};

/// Holds the offset at which the committed files end. Parquet tools skip a name with a leading underscore.
const END_FILE: &str = "verdicts/_nightly_end";

pub(super) const PARTITION: Partition =
    Partition { stream: ArchivedStream::Verdicts, generation: NIGHTLY_VERDICTS, shard: ShardId(0) };

/// The exclusive right to append files of nightly verdicts. One review holds it at a time.
pub struct NightlyVerdicts {
    session: LockSession,
    pub first_offset: u64,
}

impl NightlyVerdicts {
    /// Waits while another review writes its verdicts.
    ///
    /// # Errors
    /// `Database`; `Store`; `UnlistedVerdicts`.
    #[clicktally_proto::boxed]
    pub async fn begin(database: &Database, store: &ArchiveStore) -> Result<NightlyVerdicts, ArchiveError> {
        let mut session = database.lock(AdvisoryLock::NightlyVerdicts).await?;
        let ends = archived_offsets_of(&mut session, PARTITION.stream, PARTITION.generation).await?;
        let first_offset = ends.get(&PARTITION.shard).copied().unwrap_or(0);
        let end = committed_end(store).await?;
        if end != first_offset {
            if let Some(file) = files_ending_in(store, first_offset + 1..=end).await?.pop() {
                return Err(ArchiveError::UnlistedVerdicts { file });
            }
            // The last review was interrupted just after its commit, or the store has lost its files too.
            note_end(store, first_offset).await?;
        }
        Ok(NightlyVerdicts { session, first_offset })
    }

    /// Updates the stored end offset after a review was interrupted just after its commit.
    ///
    /// # Errors
    /// As [`NightlyVerdicts::begin`].
    #[clicktally_proto::boxed]
    pub async fn repair_end(database: &Database, store: &ArchiveStore) -> Result<(), ArchiveError> {
        NightlyVerdicts::begin(database, store).await.map(drop)
    }

    /// Adds the files to the manifest. They must be durable, and contiguous from `first_offset`.
    ///
    /// # Errors
    /// `Database`; `Store`. After an error, the manifest has either all the files or none.
    #[clicktally_proto::boxed]
    pub async fn commit(mut self, store: &ArchiveStore, files: &[NewFile]) -> Result<(), ArchiveError> {
        // An earlier attempt had other verdicts at these offsets, so a repair must never find its files.
        let own = BTreeSet::from_iter(files.iter().map(|new| &new.file));
        let mut abandoned = files_ending_in(store, self.first_offset + 1..=u64::MAX).await?;
        abandoned.retain(|file| !own.contains(file));
        self.session.require_held().await?;
        store.remove_all(abandoned).await?;
        add_files(&mut self.session, files).await?;
        note_end(store, files.last().map_or(self.first_offset, |last| last.offset_to)).await
    }
}

/// The end offset of the committed files, as the store records it. It is written after each commit, so it exceeds the
/// manifest's end only if PostgreSQL has lost commits.
pub(super) async fn committed_end(store: &ArchiveStore) -> Result<u64, ArchiveError> {
    let text = store.read_if_present(END_FILE).await?.unwrap_or_default();
    Ok(String::from_utf8_lossy(&text).parse().unwrap_or(0))
}

async fn note_end(store: &ArchiveStore, end: u64) -> Result<(), ArchiveError> {
    store.put(END_FILE, end.to_string().into_bytes()).await
}

async fn files_ending_in(store: &ArchiveStore, ends: RangeInclusive<u64>) -> Result<Vec<String>, ArchiveError> {
    let mut files = store.files(&format!("{}/log={NIGHTLY_VERDICTS}", folder_of(PARTITION.stream))).await?;
    files.retain(|file| FileName::parse(file).is_some_and(|name| ends.contains(&name.offsets.end)));
    Ok(files)
}

/// The manifest's row for a file. Its name depends on its content, so a task of an abandoned attempt that still runs
/// does not overwrite a listed file.
pub fn describe_nightly_verdicts(encoded: &EncodedFile, first_offset: u64, arrival_ms: UnixMillis) -> NewFile {
    let name = FileName {
        partition: PARTITION,
        hour: hour_of(arrival_ms),
        offsets: first_offset..first_offset + encoded.rows,
    };
    let sha256 = sha256_of(&encoded.content);
    NewFile {
        file: successor_name(&name.written(), &sha256),
        stream: PARTITION.stream,
        log_generation: PARTITION.generation,
        shard: PARTITION.shard,
        offset_from: name.offsets.start,
        offset_to: name.offsets.end,
        rows: encoded.rows,
        malformed_rows: 0,
        bytes: encoded.content.len() as u64,
        sha256,
        hour: name.hour,
        event_times_ms: encoded.event_times_ms,
        days: encoded.days.iter().copied().filter_map(Day::of).collect(),
        // A file without late records is never deferred.
        late: Vec::new(),
    }
}
