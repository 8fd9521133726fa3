//! Merges the small files of an hour that is over (docs/decisions/068-compaction.md).
//!
//! Reads: the manifest, and files, each compared with its hash. Writes: the merged file, then its row in the place of
//! its parts. Promises: every query finds each record once, and a run finds the files that it was computed from. On
//! restart: a merged file without a row is an orphan, and is written again.

use std::collections::VecDeque;
use std::ops::Range;
use std::time::Duration;

use chrono::{DateTime, TimeDelta, Utc};
use clicktally_archive_file::{MergedFile, merge};
use clicktally_database::billing::compaction::{Successor, forget_replaced, mergeable_files, replace_files};
use clicktally_database::billing::{IMPORTS, ManifestFile, NIGHTLY_VERDICTS};
use clicktally_database::{Database, LockSession};
use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::fault;
use futures::future::{RemoteHandle, try_join_all};

use super::buffer::Segment;
use crate::batches;
use crate::error::{ArchiveError, bigint};
use crate::off_thread::spawned;
use crate::store::{ArchiveStore, sha256_of};

/// Delay from the start of an hour until its files are merged. The archiver has written the hour's last file by then.
const HOUR_CLOSED: TimeDelta = TimeDelta::minutes(70);
const _: () = assert!(HOUR_CLOSED.num_minutes() > 60, "only hours that are over are merged");
/// How far back compaction looks. Older unmerged files are used by nightly runs, or were left while compaction was off.
const HOURS_SEARCHED: TimeDelta = TimeDelta::days(7);
/// Parts that one merge reads at a time. A bucket takes longer to answer than to send a small file.
const READS_AT_ONCE: usize = 8;

/// The files that one group has become, before their upload.
#[derive(Debug)]
struct MergedGroup {
    files: Vec<ManifestFile>,
    /// Each with its SHA-256.
    merged: Vec<(String, MergedFile)>,
}

/// What is left to merge.
#[derive(Debug)]
pub struct Compaction {
    groups: std::vec::IntoIter<Vec<ManifestFile>>,
    /// The merges in progress, in order. They only read, so they need no lock.
    merges: VecDeque<RemoteHandle<Result<MergedGroup, ArchiveError>>>,
    merges_max: usize,
}

impl Compaction {
    /// Plans a compaction. `bytes_max` limits the total size of the parts of one merged file. A merge needs twice that
    /// much memory.
    ///
    /// # Errors
    /// `Database`.
    #[clicktally_proto::boxed]
    pub async fn plan(database: &Database, bytes_max: u64, now_ms: UnixMillis) -> Result<Compaction, ArchiveError> {
        let files = mergeable_files(database, closed_hours(now_ms)?).await?;
        Ok(Compaction { groups: merge_groups(files, bytes_max).into_iter(), merges: VecDeque::new(), merges_max: 1 })
    }

    /// Sets how many groups of files are merged at once. Each merge needs a core and memory of its own.
    #[must_use]
    pub fn at_once(self, merges_max: usize) -> Compaction {
        Compaction { merges_max: merges_max.max(1), ..self }
    }
}

/// The hours whose files may be merged now.
pub fn closed_hours(now_ms: UnixMillis) -> Result<Range<DateTime<Utc>>, ArchiveError> {
    let now = DateTime::from_timestamp_millis(bigint(now_ms, "the time")?).ok_or(ArchiveError::Overflow("the time"))?;
    Ok(now - HOURS_SEARCHED..now - HOUR_CLOSED)
}

/// Groups consecutive files of one shard and hour, at least two per group. `files` are in manifest order. Files of
/// imports and reviews are skipped, because they are already large.
pub fn merge_groups(files: Vec<ManifestFile>, bytes_max: u64) -> Vec<Vec<ManifestFile>> {
    let place = |file: &ManifestFile| (file.stream, file.log_generation, file.shard, file.hour);
    let continues =
        |last: &ManifestFile, file: &ManifestFile| place(last) == place(file) && last.offset_to == file.offset_from;
    let logged = files.into_iter().filter(|file| ![IMPORTS, NIGHTLY_VERDICTS].contains(&file.log_generation));
    let mut groups = batches(logged, bytes_max, |file| file.bytes, continues);
    groups.retain(|group| group.len() > 1);
    groups
}

/// Merges the next group of files. Returns `false` if there is none. `session` must have held the compactor's lock
/// since the compaction was planned.
///
/// # Errors
/// `FileChanged`; `File`; `Store`; `Database`. After an error the manifest lists either the parts or the merged file.
#[clicktally_proto::boxed]
pub async fn compact_next(
    session: &mut LockSession,
    store: &ArchiveStore,
    compaction: &mut Compaction,
) -> Result<bool, ArchiveError> {
    while compaction.merges.len() < compaction.merges_max {
        let Some(files) = compaction.groups.next() else { break };
        compaction.merges.push_back(spawned(merge_group(store.clone(), files)));
    }
    let Some(merging) = compaction.merges.pop_front() else { return Ok(false) };
    let MergedGroup { files, merged } = merging.await?;
    for (sha256, MergedFile { parts, content }) in merged {
        let parts = &files[parts];
        let (file, bytes) = (name_of(parts), content.len() as u64);
        assert!(parts.iter().all(|part| part.file != file), "a merged file never overwrites one of its parts");
        store.put_verified(session, &file, content, &sha256).await?;
        fault::point("compaction.after_upload");
        replace_files(session, parts, Successor { file: &file, bytes, sha256: &sha256 }).await?;
        fault::point("compaction.after_manifest");
        tracing::debug!(file, parts = parts.len(), bytes, "merged");
    }
    Ok(true)
}

async fn merge_group(store: ArchiveStore, files: Vec<ManifestFile>) -> Result<MergedGroup, ArchiveError> {
    let mut contents = Vec::new();
    for some in files.chunks(READS_AT_ONCE) {
        let reads = Vec::from_iter(some.iter().map(|file| store.read_verified(file)));
        contents.extend(try_join_all(reads).await?);
    }
    let merging = tokio::task::spawn_blocking(move || {
        let hashed = |merged: MergedFile| (sha256_of(&merged.content), merged);
        Ok::<_, ArchiveError>(MergedGroup { files, merged: merge(&contents)?.into_iter().map(hashed).collect() })
    });
    merging.await?
}

/// The name of a merged file, which is the name that the archiver would give one file with the same records.
fn name_of(parts: &[ManifestFile]) -> String {
    let [first, .., last] = parts else { unreachable!("a merged file has at least two parts") };
    assert!(parts.windows(2).all(|pair| pair[0].offset_to == pair[1].offset_from), "the name claims every offset");
    let (offset_from, offset_to) = (first.offset_from, last.offset_to);
    let segment = Segment { shard: first.shard, hour: first.hour, offset_from, offset_to, records: Vec::new() };
    segment.file_name(first.stream, first.log_generation)
}

/// Deletes the files that were replaced at least `after` ago, unless a run names them. The delay lets a reader that has
/// listed them finish. A file that is left by an error is an orphan.
///
/// # Errors
/// `Database`; `Store`.
#[clicktally_proto::boxed]
pub async fn remove_replaced(
    session: &mut LockSession,
    store: &ArchiveStore,
    after: Duration,
) -> Result<(), ArchiveError> {
    for parts in forget_replaced(session, after).await?.chunk_by(|one, next| one.merged_file == next.merged_file) {
        // Delete the parts only if the merged file is intact, because a lost or damaged merged file is rebuilt from
        // them.
        let found = match store.sha256(&parts[0].merged_file).await {
            Err(ArchiveError::Store(object_store::Error::NotFound { .. })) => None,
            found => Some(found?),
        };
        if found.is_some() && found == parts[0].merged_sha256 || fault::is_broken("parts-deleted-unchecked") {
            store.remove_all(parts.iter().map(|part| part.file.clone()).collect()).await?;
        }
    }
    Ok(())
}
