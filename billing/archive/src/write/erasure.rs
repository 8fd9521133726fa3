//! Erases personal data from the archive, by subject or by age (docs/decisions/090-erasure-by-rewrite.md).
//!
//! Reads: every stored file, one at a time. Writes: 1. a file's successor; 2. its row; 3. once the readers of that time
//! have ended, it deletes all orphans, among them the files that were rewritten. Promises: no count, bill or proof
//! changes. On restart: repeat it. A successor without a row is an orphan, and is written again.

use std::sync::Arc;

use chrono::{DateTime, TimeDelta, Utc};
use clicktally_archive_file::{ErasedFile, SubjectCount, Whose};
use clicktally_database::billing::compaction::Successor;
use clicktally_database::billing::expired_files::expire_files;
use clicktally_database::billing::rewrites::{RewritableFile, record_rewrite, rewritable_files};
use clicktally_database::billing::{ArchivedStream, days_to_bill};
use clicktally_database::{Database, Day, LockSession};
use clicktally_fraud_marks::reason::Reason;
use clicktally_privacy::Subjects;
use clicktally_privacy::matched::Tally;
use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::fault;
use clicktally_proto::next_move::NextMove;

use super::buffer::hour_of;
use super::file_name::successor_name;
use super::inventory::delete_orphans;
use super::relink::{RelinkOptions, relink};
use crate::error::ArchiveError;
use crate::off_thread::off_thread;
use crate::store::{ArchiveStore, require_hash, sha256_of};

/// Files that one call of [`expire`] rewrites. Erasures and compaction wait for its lock meanwhile.
const EXPIRING_FILES_MAX: usize = 1_000;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Matches {
    /// Rows of clicks, copies too.
    pub read: u64,
    pub matched: u64,
    /// Those of the most frequent subject.
    pub largest: u64,
    /// Records of every kind.
    pub tally: Tally,
    /// No file was left out.
    pub is_complete: bool,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Erased {
    pub files: u64,
    /// As [`Matches::matched`].
    pub clicks: u64,
}

/// For how many days after their arrival records are kept. 0: for ever.
#[derive(Debug, Clone, Copy, Default)]
pub struct Periods {
    pub personal_days: u32,
    pub archive_days: u32,
    /// The archive of a secondary region is never billed, so no file waits for that.
    pub is_never_billed: bool,
}

/// Counts the records that [`erase`] would change. Reads the newest files first, and stops after about `rows_max` clicks.
/// Leaves out a damaged or missing file, which must not delay an erasure from the others.
///
/// # Errors
/// `Database`; `Store`.
#[clicktally_proto::boxed]
pub async fn count_matches(
    database: &Database,
    store: &ArchiveStore,
    subjects: &Subjects,
    rows_max: u64,
) -> Result<Matches, ArchiveError> {
    let _held = database.hold_archive_files().await?;
    let (mut count, subjects) = (SubjectCount::default(), Arc::new(subjects.clone()));
    let mut is_complete = true;
    for RewritableFile { file, is_replaced, is_anonymous } in rewritable_files(database, None).await? {
        // Files of other kinds must not take the place of clicks in a sample.
        if rows_max <= if file.stream == ArchivedStream::Clicks { count.read } else { count.rows } {
            is_complete = false;
            continue;
        }
        if is_replaced || (is_anonymous && file.stream == ArchivedStream::Clicks) {
            continue;
        }
        let (content, subjects) = (store.read(&file.file).await, Arc::clone(&subjects));
        let add = move || {
            let added = content.and_then(|content| Ok(count.add_file(&content, &subjects)?));
            Ok((count, added))
        };
        let added: Result<(), ArchiveError>;
        (count, added) = off_thread(add).await?;
        match added {
            Ok(()) => {}
            Err(error) if error.next_move() == NextMove::Retry => return Err(error),
            Err(error) => {
                tracing::warn!(file = file.file, %error, "the records of this file are not counted");
                is_complete = false;
            }
        }
    }
    let largest = count.by_subject.into_values().max().unwrap_or(0);
    Ok(Matches { read: count.read, matched: count.matched, largest, tally: count.tally, is_complete })
}

/// When this returns, no file that was archived before the call holds a subject. `session` is the compactor's.
///
/// # Errors
/// `Database`; `Store`; `FileChanged`; `File`. A damaged or missing file fails the call after all others are
/// erased.
#[clicktally_proto::boxed]
pub async fn erase(
    database: &Database,
    session: &mut LockSession,
    store: &ArchiveStore,
    subjects: &Subjects,
) -> Result<Erased, ArchiveError> {
    relink(database, session, store, RelinkOptions::default()).await?;
    let mut files = rewritable_files(database, None).await?;
    files.retain(|file| !file.is_anonymous || file.file.stream != ArchivedStream::Clicks);
    rewrite_all(database, session, store, &files, &Whose::Subjects(Arc::new(subjects.clone()))).await
}

/// Deletes the files that are too old, and erases the personal fields that are. Returns whether more of those are left.
/// `session` is the compactor's.
///
/// # Errors
/// As [`erase`].
#[clicktally_proto::boxed]
pub async fn expire(
    database: &Database,
    session: &mut LockSession,
    store: &ArchiveStore,
    periods: Periods,
    now_ms: UnixMillis,
) -> Result<bool, ArchiveError> {
    relink(database, session, store, RelinkOptions::default()).await?;
    mark_expired(database, periods, now_ms).await?;
    let mut files = match first_hour_kept(periods.personal_days, now_ms) {
        Some(before) => rewritable_files(database, Some(before)).await?,
        None => Vec::new(),
    };
    let oldest = files.split_off(files.len().saturating_sub(EXPIRING_FILES_MAX));
    let everyone = Whose::Everyone { is_code: |reason| Reason::parse(reason).is_some() };
    let Erased { files: rewritten, clicks } = rewrite_all(database, session, store, &oldest, &everyone).await?;
    if rewritten > 0 {
        tracing::info!(files = rewritten, clicks, "personal fields have expired");
    }
    Ok(!files.is_empty())
}

/// Records which files are too old. A restore does so first, or it would miss those that expired after its backup.
///
/// # Errors
/// `Database`.
pub async fn mark_expired(database: &Database, periods: Periods, now_ms: UnixMillis) -> Result<(), ArchiveError> {
    let Some(before) = first_hour_kept(periods.archive_days, now_ms) else { return Ok(()) };
    // Today and tomorrow are unbilled too.
    let end = Day::of(now_ms + 2 * 86_400_000).ok_or(ArchiveError::Overflow("the time"))?;
    let to_bill = if periods.is_never_billed { Vec::new() } else { days_to_bill(database, end).await? };
    let (files, unbilled) = expire_files(database, before, &to_bill).await?;
    if files > 0 {
        tracing::info!(files, %before, "archive files have expired");
    }
    if let Some(first) = unbilled.first() {
        tracing::warn!(%first, days = unbilled.len(), "archive files are older than [privacy] archive_days, and are \
                kept because their days are not billed: run and finalise those days");
    }
    Ok(())
}

fn first_hour_kept(days: u32, now_ms: UnixMillis) -> Option<DateTime<Utc>> {
    hour_of(now_ms).checked_sub_signed(TimeDelta::days(days.into())).filter(|hour| days > 0 && hour.timestamp() > 0)
}

async fn rewrite_all(
    database: &Database,
    session: &mut LockSession,
    store: &ArchiveStore,
    files: &[RewritableFile],
    whose: &Whose,
) -> Result<Erased, ArchiveError> {
    let (mut erased, mut failure) = (Erased::default(), None);
    for stored @ RewritableFile { file, is_replaced, .. } in files {
        match rewrite(session, store, stored, whose.clone()).await {
            Ok(None) => {}
            Ok(Some(clicks)) => {
                erased.files += 1;
                erased.clicks += if *is_replaced || file.stream != ArchivedStream::Clicks { 0 } else { clicks };
            }
            Err(error) if error.next_move() == NextMove::Retry => return Err(error),
            Err(error) => {
                tracing::error!(file = file.file, %error, "this file may keep its personal data");
                failure.get_or_insert(error);
            }
        }
    }
    fault::point("erasure.before_deletion");
    let leftover = delete_orphans(database, session, store).await?.pop();
    failure.or(leftover.map(|file| ArchiveError::Leftover { file })).map_or(Ok(erased), Err)
}

/// Returns the clicks that were erased. `None`: the file has nothing to erase.
async fn rewrite(
    session: &mut LockSession,
    store: &ArchiveStore,
    RewritableFile { file, is_anonymous: was_anonymous, .. }: &RewritableFile,
    whose: Whose,
) -> Result<Option<u64>, ArchiveError> {
    let is_anonymous = *was_anonymous || matches!(whose, Whose::Everyone { .. });
    let (content, listed) = (store.read(&file.file).await?, file.clone());
    let erased = off_thread(move || {
        let Some(erased) = clicktally_archive_file::erase(&content, &whose)? else { return Ok(None) };
        // A file that somebody has changed must not get a valid hash.
        require_hash(&listed, sha256_of(&content))?;
        Ok(Some((sha256_of(&erased.content), erased)))
    });
    let Some((sha256, ErasedFile { content, clicks })) = erased.await? else {
        if is_anonymous && !was_anonymous {
            record_rewrite(session, file, None, true).await?;
        }
        return Ok(None);
    };
    let (name, bytes) = (successor_name(&file.file, &sha256), content.len() as u64);
    store.put_verified(session, &name, content, &sha256).await?;
    fault::point("erasure.after_upload");
    record_rewrite(session, file, Some(Successor { file: &name, bytes, sha256: &sha256 }), is_anonymous).await?;
    fault::point("erasure.after_manifest");
    Ok(Some(clicks))
}
