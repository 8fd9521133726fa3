//! The passes over the archive: they count, erase, expire and index.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use chrono::{DateTime, TimeDelta, Utc};
use clicktally_archive_file::{SubjectCount, Whose};
use clicktally_database::billing::expired_files::expire_files;
use clicktally_database::billing::rewrites::{RewritableFile, rewritable_among, rewritable_files};
use clicktally_database::billing::{ArchivedStream, days_to_bill};
use clicktally_database::{AdvisoryLock, Database, Day, LockSession};
use clicktally_privacy::matched::Tally;
use clicktally_privacy::{SubjectKey, Subjects};
use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::fault;
use clicktally_proto::next_move::NextMove;

use super::rewrite::{Rewritten, everyone};
use super::search::{Chunk, FOLDER, Found, Search, SharedSubjects};
use crate::error::ArchiveError;
use crate::off_thread::off_thread;
use crate::store::ArchiveStore;
use crate::work::{Dataset, Planned, ReadOptions, Work};
use crate::write::hour_of;
use crate::write::{RelinkOptions, delete_orphans, relink};

/// Number of chunks searched in one batch. No file is deleted during a batch.
const CHUNKS_AT_ONCE: usize = 512;
/// Number of files rewritten in one batch. No file is merged during a batch.
const FILES_AT_ONCE: usize = 256;
/// The pause between batches. It is long enough for a waiting compactor to take the lock.
const COMPACTOR_TURN: Duration = Duration::from_millis(200);
/// Files that one call of [`expire`] rewrites. Erasures and compaction wait for its lock meanwhile.
const EXPIRING_FILES_MAX: usize = 1_000;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Matches {
    /// The number of click rows read, including duplicates.
    pub read: u64,
    pub matched: u64,
    /// Matched rows of the most frequent subject.
    pub largest: u64,
    /// Records of every kind.
    pub tally: Tally,
    /// No file was left out.
    pub is_complete: bool,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Erased {
    pub files: u64,
    /// The number of click rows erased, counted as in [`Matches::matched`].
    pub clicks: u64,
}

/// For how many days after their arrival records are kept. 0: for ever.
#[derive(Debug, Clone, Copy, Default)]
pub struct Periods {
    pub personal_days: u32,
    pub archive_days: u32,
    /// True in a secondary region. Its archive is never billed, so expiry does not wait for billing.
    pub is_never_billed: bool,
}

/// Counts the records that [`erase`] would change, for a preview. Reads the newest files first, and stops after about `rows_max` clicks.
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
        // Click files have their own row limit, so that other files cannot crowd clicks out of the sample.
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

/// The stored files that may name a person.
async fn chunks(database: &Database, store: &ArchiveStore, key: SubjectKey) -> Result<Vec<Chunk>, ArchiveError> {
    let (mut files, objects) = (rewritable_files(database, None).await?, store.files(FOLDER).await?);
    files.retain(|file| !file.is_anonymous || file.file.stream != ArchivedStream::Clicks);
    Ok(Chunk::all(key, files, &objects))
}

/// Deletes the index objects that belong to no current chunk. They may still list people who are no longer in any file.
async fn remove_other_objects(store: &ArchiveStore, chunks: &[Chunk]) -> Result<(), ArchiveError> {
    let (mut objects, current) =
        (store.files(FOLDER).await?, BTreeSet::from_iter(chunks.iter().map(|chunk| &chunk.object)));
    objects.retain(|object| !current.contains(object));
    store.remove_all(objects).await
}

async fn share(work: &Work, day: Day, subjects: &Subjects) -> Result<Dataset, ArchiveError> {
    let shared: SharedSubjects = (subjects.key(), subjects.hashes());
    work.share(day, &shared).await
}

/// Runs a search task for each chunk. `chunks` must not be empty.
async fn search(
    (database, store, options): (&Database, &ArchiveStore, &ReadOptions),
    chunks: &[Chunk],
    subjects: &Subjects,
    counts: bool,
) -> Result<Vec<Found>, ArchiveError> {
    let work = Work::open(database, store, options.clone()).await?;
    let shared = share(&work, chunks[0].day, subjects).await?;
    let planned = |chunk: &Chunk| Planned {
        task: Search { chunk: chunk.clone(), counts },
        inputs: vec![shared.clone()],
        day: chunk.day,
        place: chunk.place.clone(),
    };
    let finished = work.run(chunks.iter().map(planned).collect()).await?;
    work.close_part().await;
    Ok(finished.into_iter().map(|task| task.output).collect())
}

/// Indexes some files that arrived before `before`, and forgets the people of files that are gone. Returns whether more
/// are left. The caller holds `AdvisoryLock::Erasure`, as for [`tally`] and [`erase`].
///
/// # Errors
/// `Database`; `Store`; the errors of executors.
#[clicktally_proto::boxed]
pub async fn index_people(
    database: &Database,
    store: &ArchiveStore,
    options: &ReadOptions,
    key: SubjectKey,
    before: Day,
) -> Result<bool, ArchiveError> {
    let chunks = chunks(database, store, key).await?;
    let is_due = |chunk: &&Chunk| !chunk.is_indexed() && (chunk.day < before || chunk.stored.is_some());
    let due = Vec::from_iter(chunks.iter().filter(is_due).cloned());
    if let Some(some) = due.chunks(CHUNKS_AT_ONCE).next() {
        search((database, store, options), some, &Subjects::new(key, []), false).await?;
    }
    if due.len() <= CHUNKS_AT_ONCE {
        remove_other_objects(store, &chunks).await?;
    }
    Ok(due.len() > CHUNKS_AT_ONCE)
}

/// As [`count_matches`] for the whole archive, by the index.
///
/// # Errors
/// As [`index_people`].
#[clicktally_proto::boxed]
pub async fn tally(
    database: &Database,
    store: &ArchiveStore,
    options: &ReadOptions,
    subjects: &Subjects,
) -> Result<Tally, ArchiveError> {
    // A file that is merged meanwhile stays for a day, so each record is counted once.
    let mut tally = Tally::default();
    for some in chunks(database, store, subjects.key()).await?.chunks(CHUNKS_AT_ONCE) {
        let found = search((database, store, options), some, subjects, true).await?;
        found.into_iter().for_each(|found| tally.merge(found.tally));
    }
    Ok(tally)
}

/// When this returns, neither the index nor a file that was archived before the call holds a subject. It takes the
/// compactor's lock for short times only.
///
/// A file may be merged before it is rewritten. So the erasure repeats its pass until nothing changes. A later pass
/// searches only the chunks whose files have changed.
///
/// # Errors
/// `Database`; `Store`; `FileChanged`; `File`; the errors of executors. A damaged or missing file fails the call after
/// all others are erased.
#[clicktally_proto::boxed]
pub async fn erase(
    database: &Database,
    store: &ArchiveStore,
    options: &ReadOptions,
    subjects: &Subjects,
) -> Result<Erased, ArchiveError> {
    relink(database, &mut database.lock(AdvisoryLock::Compactor).await?, store, RelinkOptions::default()).await?;
    let (mut rewritten, whose) = (Rewritten::default(), Whose::Subjects(Arc::new(subjects.clone())));
    let (mut searched, mut tried) = (BTreeSet::new(), BTreeSet::new());
    loop {
        let (chunks, files_before) = (chunks(database, store, subjects.key()).await?, rewritten.files);
        let due = Vec::from_iter(chunks.iter().filter(|chunk| searched.insert(chunk.object.clone())).cloned());
        let mut is_any_gone = false;
        for some in due.chunks(CHUNKS_AT_ONCE) {
            let found = search((database, store, options), some, subjects, false).await?.into_iter();
            let found = Vec::from_iter(found.flat_map(|found| found.files).filter(|file| tried.insert(file.clone())));
            for names in found.chunks(FILES_AT_ONCE) {
                let mut session = database.lock(AdvisoryLock::Compactor).await?;
                let work = Work::open(database, store, options.clone()).await?;
                let (files, shared) =
                    (rewritable_among(database, names).await?, share(&work, some[0].day, subjects).await?);
                is_any_gone |= files.len() < names.len();
                rewritten.add(&work, &mut session, &files, (&whose, Some(&shared))).await?;
                work.close_part().await;
                session.unlock_all().await?;
                tokio::time::sleep(COMPACTOR_TURN).await;
            }
        }
        if rewritten.files == files_before && !is_any_gone {
            remove_other_objects(store, &chunks).await?;
            return delete_predecessors(database, &mut database.lock(AdvisoryLock::Compactor).await?, store, rewritten)
                .await;
        }
    }
}

/// Deletes expired files, and erases expired personal fields. Returns whether more files have fields to erase.
/// `session` holds the compactor's lock.
///
/// # Errors
/// As [`erase`].
#[clicktally_proto::boxed]
pub async fn expire(
    database: &Database,
    session: &mut LockSession,
    store: &ArchiveStore,
    options: &ReadOptions,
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
    let (work, mut rewritten) = (Work::open(database, store, options.clone()).await?, Rewritten::default());
    for some in oldest.chunks(FILES_AT_ONCE) {
        rewritten.add(&work, session, some, (&everyone(), None)).await?;
    }
    work.close_part().await;
    let Erased { files: rewritten, clicks } = delete_predecessors(database, session, store, rewritten).await?;
    if rewritten > 0 {
        tracing::info!(files = rewritten, clicks, "personal fields have expired");
    }
    Ok(!files.is_empty())
}

/// Marks the files that have expired. A restore calls this first, or it would report files that expired after its
/// backup as missing.
///
/// # Errors
/// `Database`.
#[clicktally_proto::boxed]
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

async fn delete_predecessors(
    database: &Database,
    session: &mut LockSession,
    store: &ArchiveStore,
    Rewritten { files, clicks, failure }: Rewritten,
) -> Result<Erased, ArchiveError> {
    fault::point("erasure.before_deletion");
    let leftover = delete_orphans(database, session, store).await?.pop();
    failure.or(leftover.map(|file| ArchiveError::Leftover { file })).map_or(Ok(Erased { files, clicks }), Err)
}
