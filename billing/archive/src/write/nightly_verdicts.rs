//! The files of verdicts that the tasks of a review write. They are one partition of a generation of their own, so
//! readers, erasure, expiry and repair treat them as any other file of verdicts.
//!
//! *Promises*: all files of a review enter the manifest together. *On restart*: the files of a review that broke off
//! count for nothing, and the next review deletes them.

use std::collections::BTreeSet;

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

const PARTITION: Partition =
    Partition { stream: ArchivedStream::Verdicts, generation: NIGHTLY_VERDICTS, shard: ShardId(0) };

/// The right to continue the partition. One review holds it at a time.
pub struct NightlyVerdicts {
    session: LockSession,
    pub first_offset: u64,
}

impl NightlyVerdicts {
    /// Waits while another review writes its verdicts.
    ///
    /// # Errors
    /// `Database`.
    pub async fn begin(database: &Database) -> Result<NightlyVerdicts, ArchiveError> {
        let mut session = database.lock(AdvisoryLock::NightlyVerdicts).await?;
        let ends = archived_offsets_of(&mut session, PARTITION.stream, PARTITION.generation).await?;
        Ok(NightlyVerdicts { session, first_offset: ends.get(&PARTITION.shard).copied().unwrap_or(0) })
    }

    /// Lists the files, which are durable and follow each other from the first offset on.
    ///
    /// # Errors
    /// `Database`; `Store`. No file is listed then.
    pub async fn commit(mut self, store: &ArchiveStore, files: &[NewFile]) -> Result<(), ArchiveError> {
        // An earlier attempt had other verdicts at these offsets, so a repair must never find its files.
        let own = BTreeSet::from_iter(files.iter().map(|new| &new.file));
        let mut abandoned = store.files(&format!("{}/log={NIGHTLY_VERDICTS}", folder_of(PARTITION.stream))).await?;
        abandoned.retain(|file| {
            !own.contains(file) && FileName::parse(file).is_some_and(|name| name.offsets.end > self.first_offset)
        });
        self.session.require_held().await?;
        store.remove_all(abandoned).await?;
        Ok(add_files(&mut self.session, files).await?)
    }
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
