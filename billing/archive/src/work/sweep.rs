//! Deletes objects under `work/`, while no run is open.
//!
//! A receipt is deleted before the other objects of its task. So a task never looks finished without them.

use std::collections::{BTreeMap, BTreeSet};

use chrono::{DateTime, TimeDelta, Utc};
use clicktally_database::billing::rewrites::rewritable_files;
use clicktally_database::{AdvisoryLock, Database, Day};
use futures::{StreamExt, TryStreamExt};

use super::objects::{KEPT, READS_AT_ONCE, RECEIPT, TRANSIENT, WORK_FOLDER, day_of, name_up_to};
use crate::error::ArchiveError;
use crate::store::{ArchiveStore, PARTIAL};

/// The names of all objects, and when each was written.
pub type Listing = Vec<(String, DateTime<Utc>)>;

fn finished_tasks(listing: &Listing) -> impl Iterator<Item = (&str, DateTime<Utc>)> {
    listing.iter().filter_map(|(name, at)| Some((name.strip_suffix(RECEIPT).filter(|_| name.starts_with(KEPT))?, *at)))
}

/// The newest task of each place, of the days that were worked on last. Age counts from the newest object, so it needs
/// no clock. A day also has tasks under the earlier days in which its repeats are looked for.
pub fn tasks_to_keep(listing: &Listing, kept_days: u32) -> BTreeSet<&str> {
    let (mut places, mut days) = (BTreeMap::new(), BTreeMap::new());
    for (task, at) in finished_tasks(listing) {
        for (newest, parts) in [(&mut places, 3), (&mut days, 1)] {
            let newest = newest.entry(name_up_to(task, parts)).or_insert(at);
            *newest = at.max(*newest);
        }
    }
    let mut days = Vec::from_iter(days.into_iter().map(|(day, at)| (at, day)));
    days.sort_unstable_by(|one, other| other.cmp(one));
    let newest = days.first().map(|(at, _)| *at).unwrap_or_default();
    days.retain(|(at, _)| newest - *at < TimeDelta::days(kept_days.into()));
    let days = BTreeSet::from_iter(days.into_iter().take(2 * kept_days as usize).map(|(_, day)| day));
    let is_kept = |(task, at): &(&str, _)| days.contains(name_up_to(task, 1)) && places[name_up_to(task, 3)] == *at;
    finished_tasks(listing).filter(is_kept).map(|(task, _)| task).collect()
}

async fn keep_only(store: &ArchiveStore, listing: &Listing, tasks: &BTreeSet<&str>) -> Result<(), ArchiveError> {
    let tasks = BTreeSet::from_iter(tasks.iter().map(|task| name_up_to(task, 4)));
    let is_kept = |name: &String| tasks.contains(name_up_to(name, 4)) && !name.ends_with(PARTIAL);
    let others = listing.iter().map(|(name, _)| name.clone()).filter(|name| !is_kept(name));
    let (receipts, rest) = others.partition(|name| name.ends_with(RECEIPT));
    store.remove_all(receipts).await?;
    store.remove_all(rest).await
}

/// The caller has the only session.
pub(super) async fn sweep_kept(store: &ArchiveStore, kept_days: u32) -> Result<(), ArchiveError> {
    let listing = store.written_at(KEPT).await?;
    keep_only(store, &listing, &tasks_to_keep(&listing, kept_days)).await
}

/// The caller has the only session, and has finished these days. Objects of other days are those of work that has
/// failed. They wait a day for its next attempt.
pub(super) async fn sweep_transient(store: &ArchiveStore, days: &BTreeSet<String>) -> Result<(), ArchiveError> {
    let mut listing = store.written_at(TRANSIENT).await?;
    let mut newest = BTreeMap::<String, DateTime<Utc>>::new();
    for (name, at) in &listing {
        newest.entry(day_of(name).to_owned()).and_modify(|newest| *newest = (*at).max(*newest)).or_insert(*at);
    }
    let now = newest.values().max().copied().unwrap_or_default();
    listing.retain(|(name, _)| days.contains(day_of(name)) || now - newest[day_of(name)] > TimeDelta::days(1));
    keep_only(store, &listing, &BTreeSet::new()).await
}

/// Waits until no run is open. When it returns, no object is left that was made of a rewritten or deleted file and holds
/// hashes of people.
///
/// # Errors
/// `Database`; `Store`.
#[clicktally_proto::boxed]
pub async fn forget_rewritten(database: &Database, store: &ArchiveStore) -> Result<(), ArchiveError> {
    let mut alone = database.own_work().await?;
    forget(database, store).await?;
    Ok(alone.unlock_all().await?)
}

/// Deletes the objects of this day and of all earlier ones, unless a run is open.
///
/// # Errors
/// `Database`; `Store`.
#[clicktally_proto::boxed]
pub async fn forget_until(database: &Database, store: &ArchiveStore, last: Day) -> Result<(), ArchiveError> {
    let expired = async || {
        let (mut listing, last) = (store.written_at(WORK_FOLDER).await?, last.to_string());
        listing.retain(|(name, _)| day_of(name) <= last.as_str());
        Ok::<_, ArchiveError>(listing)
    };
    if !expired().await?.is_empty()
        && let Some(mut alone) = database.try_lock(AdvisoryLock::Work).await?
    {
        keep_only(store, &expired().await?, &BTreeSet::new()).await?;
        alone.unlock_all().await?;
    }
    Ok(())
}

async fn forget(database: &Database, store: &ArchiveStore) -> Result<(), ArchiveError> {
    let listing = store.written_at(WORK_FOLDER).await?;
    if listing.is_empty() {
        return Ok(());
    }
    let stored = BTreeSet::from_iter(rewritable_files(database, None).await?.into_iter().map(|file| file.file.file));
    let stored = &stored;
    let current = Vec::from_iter(finished_tasks(&listing).map(|(task, _)| async move {
        let is_current = store.receipt(task).await?.is_some_and(|read| read.files.iter().all(|f| stored.contains(f)));
        Ok::<_, ArchiveError>(is_current.then_some(task))
    }));
    let current: Vec<_> = futures::stream::iter(current).buffer_unordered(READS_AT_ONCE).try_collect().await?;
    keep_only(store, &listing, &current.into_iter().flatten().collect()).await
}
