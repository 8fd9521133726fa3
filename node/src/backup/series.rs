//! The backups below one location, and the copy of the archive that they share.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Context;
use clicktally_archive::{ArchiveStore, Copied, KEPT_FOR_GOOD, Manifest, PARTIAL};
use clicktally_proto::event_time::{DAY_MS, UnixMillis};

use super::folder::{SUMS, create_private, local, name_of, time_of};

/// 05:00 UTC, two hours after the nightly run begins by default.
const DUE_AT_MS: u64 = 5 * 60 * 60 * 1_000;
/// A partial backup that is younger may still be written.
const ABANDONED_AFTER_MS: u64 = 2 * DAY_MS;

/// Where the backups below `location` have their copy of the archive.
pub fn archive_copy_in(location: &str) -> String {
    format!("{}/archive", location.trim_end_matches('/'))
}

/// The copy of the archive that belongs to a backup.
pub fn archive_copy_beside(backup: &str) -> String {
    archive_copy_in(backup.trim_end_matches('/').rsplit_once('/').map_or(".", |(series, _)| series))
}

/// Makes the archive at `to` equal to the one at `from`, as [`ArchiveStore::copy_to`] does.
pub(super) async fn copy_archive(from: &str, to: &str, manifest: &Manifest, reads_all: bool) -> anyhow::Result<Copied> {
    if local(to).is_some_and(|folder| !folder.exists()) {
        create_private(to)?;
    }
    let copied = ArchiveStore::open(from)?.copy_to(&ArchiveStore::open(to)?, manifest, reads_all).await;
    let copied = copied.with_context(|| format!("copying the archive to {to}"))?;
    tracing::info!(files = copied.files_read, to, "copied the archive");
    Ok(copied)
}

/// Adds the archive's new erasures, opt-outs, invoice numbers and signed roots to its copy, so that a restore knows those
/// after the last backup too. `copied` remembers the files that the copy has.
///
/// # Errors
/// A file cannot be copied.
#[clicktally_proto::boxed]
pub async fn copy_lasting_files(from: &str, to: &str, copied: &mut BTreeSet<String>) -> anyhow::Result<()> {
    let archive = ArchiveStore::open(from)?;
    for folder in KEPT_FOR_GOOD {
        let mut new = archive.files(folder).await?;
        new.retain(|name| !copied.contains(name) && !name.ends_with(PARTIAL));
        if new.is_empty() || local(to).is_some_and(|folder| !folder.exists()) {
            continue;
        }
        let copy = ArchiveStore::open(to)?;
        if copy.found_id().await? != archive.found_id().await? {
            continue;
        }
        copied.extend(copy.files(folder).await?);
        for name in new {
            if !copied.contains(&name) {
                copy.put(&name, archive.read(&name).await?.into()).await?;
                copied.insert(name);
            }
        }
    }
    Ok(())
}

/// The backups below one location, by their times.
pub struct Series {
    location: String,
    store: ArchiveStore,
    /// Whether each is complete.
    backups: BTreeMap<UnixMillis, bool>,
}

impl Series {
    /// # Errors
    /// The location cannot be listed.
    #[clicktally_proto::boxed]
    pub async fn read(location: &str) -> anyhow::Result<Series> {
        let store = ArchiveStore::open(location)?;
        let mut backups = BTreeMap::new();
        for name in store.folders().await.with_context(|| format!("listing the backups in {location}"))? {
            if let Some(time_ms) = time_of(&name).filter(|time_ms| name_of(*time_ms) == name) {
                backups.insert(time_ms, store.read_if_present(&format!("{name}/{SUMS}")).await?.is_some());
            }
        }
        Ok(Series { location: location.trim_end_matches('/').to_owned(), store, backups })
    }

    /// The time and the location of the newest complete backup. One from the future was named by a wrong clock.
    pub fn newest(&self, now_ms: UnixMillis) -> Option<(UnixMillis, String)> {
        let (time_ms, _) = self.backups.range(..=now_ms).rfind(|(_, is_complete)| **is_complete)?;
        Some((*time_ms, format!("{}/{}", self.location, name_of(*time_ms))))
    }

    /// Whether the newest backup is from before the last time at which a daily one was due.
    pub fn is_daily_backup_due(&self, now_ms: UnixMillis) -> bool {
        let day_of = |time_ms: UnixMillis| time_ms.saturating_sub(DUE_AT_MS) / DAY_MS;
        self.newest(now_ms).is_none_or(|(newest_ms, _)| day_of(newest_ms) < day_of(now_ms))
    }

    /// Whether it has a complete backup, of whatever time.
    pub fn has_backup(&self) -> bool {
        self.backups.values().any(|is_complete| *is_complete)
    }

    /// Deletes the abandoned partial backups, and the complete ones that are older than the newest day with a backup and
    /// `kept_days` such days before it. Days are counted and not measured, so a wrong clock displaces one backup for each day that it lasts. A
    /// backup from the future counts as older than all others.
    ///
    /// # Errors
    /// A file cannot be deleted.
    #[clicktally_proto::boxed]
    pub async fn prune(self, kept_days: usize, now_ms: UnixMillis) -> anyhow::Result<()> {
        let complete = self.backups.range(..=now_ms).filter(|(_, is_complete)| **is_complete);
        let days = BTreeSet::from_iter(complete.map(|(time_ms, _)| time_ms / DAY_MS));
        let first_kept = days.iter().rev().nth(kept_days).map(|day| day * DAY_MS);
        for (time_ms, is_complete) in &self.backups {
            let is_old = match is_complete {
                true => first_kept.is_some_and(|first_ms| !(first_ms..now_ms + DAY_MS).contains(time_ms)),
                false => time_ms + ABANDONED_AFTER_MS < now_ms,
            };
            if !is_old {
                continue;
            }
            let name = name_of(*time_ms);
            // First, so that a backup which has lost some files does not look complete.
            self.store.remove(&format!("{name}/{SUMS}")).await?;
            match local(&self.location) {
                Some(folder) => std::fs::remove_dir_all(folder.join(&name))?,
                None => self.store.remove_all(self.store.files(&name).await?).await?,
            }
        }
        Ok(())
    }
}
