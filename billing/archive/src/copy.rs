//! Keeps a second location equal to an archive that is in use, for backups and for moves.
//!
//! A file that the archive replaces during one pass is missed by that pass, so there are two. A file is deleted from the
//! copy only if neither pass has seen it. The copy then follows erasures and expiry.

use std::collections::{BTreeMap, BTreeSet};

use chrono::{DateTime, TimeDelta, Utc};
use futures::{StreamExt, TryStreamExt};

use crate::error::ArchiveError;
use crate::store::{ArchiveStore, ID_FILE, PARTIAL};

/// A nightly run writes the first again, and the second is a question to running nodes.
const SKIPPED_FOLDERS: [&str; 2] = ["work/", "roll-call/"];
/// Each restore leaves its states here for good.
const RESTORES_FOLDER: &str = "restores";
/// A few files change under their name, perhaps while they are copied. The clocks of two stores also differ.
const SETTLED_AFTER: TimeDelta = TimeDelta::minutes(10);
/// Each is in memory as a whole.
const FILES_AT_ONCE: usize = 2;

/// The bytes of each file, and when it was written.
type Listing = BTreeMap<String, (u64, DateTime<Utc>)>;

async fn listing(store: &ArchiveStore) -> Result<Listing, ArchiveError> {
    let mut files = Listing::from_iter(store.list("", |file| (file.size, file.last_modified)).await?);
    files.retain(|name, _| !name.ends_with(PARTIAL) && !SKIPPED_FOLDERS.iter().any(|folder| name.starts_with(folder)));
    Ok(files)
}

impl ArchiveStore {
    /// Makes `copy` equal to this archive, and returns how many files that has taken. Safe to repeat. The files that
    /// this archive has `lost` stay as the copy has them, because that may be their last good version.
    ///
    /// # Errors
    /// `NoCopy`, and nothing has changed; as [`ArchiveStore::put`].
    #[clicktally_proto::boxed]
    pub async fn copy_to(&self, copy: &ArchiveStore, lost: &[String]) -> Result<usize, ArchiveError> {
        let mut copied = listing(copy).await?;
        let refused =
            |reason| ArchiveError::NoCopy { from: self.location().into(), to: copy.location().into(), reason };
        let id = self.found_id().await?.ok_or_else(|| refused("the first is no archive"))?;
        match copy.found_id().await? {
            _ if self.location() == copy.location() => return Err(refused("both are the same place")),
            Some(found) if found == id => {}
            None if copied.is_empty() => copy.put(ID_FILE, self.read(ID_FILE).await?.into()).await?,
            _ => return Err(refused("the second holds another archive, or other files")),
        }
        let restores = BTreeSet::from_iter(self.files(RESTORES_FOLDER).await?);
        if copy.files(RESTORES_FOLDER).await?.iter().any(|seed| !restores.contains(seed) && !seed.ends_with(PARTIAL)) {
            return Err(refused("the second belongs to an installation that was restored from the first"));
        }
        copy.remove_abandoned().await?;
        let (mut seen, mut written) = (BTreeSet::from_iter(lost.iter().cloned()), 0);
        for _ in 0..2 {
            let mut files = listing(self).await?;
            for name in lost {
                files.remove(name);
            }
            let is_current = |name: &String| {
                let (bytes, at) = files[name];
                copied.get(name).is_some_and(|(its_bytes, its_at)| *its_bytes == bytes && at + SETTLED_AFTER < *its_at)
            };
            let due = Vec::from_iter(files.keys().filter(|name| !is_current(name)).cloned());
            written += due.len();
            let copies = futures::stream::iter(due).map(|name| self.copy_file(copy, name));
            copies.buffer_unordered(FILES_AT_ONCE).try_collect::<()>().await?;
            seen.extend(files.into_keys());
            copied = listing(copy).await?;
        }
        copy.remove_all(copied.into_keys().filter(|name| !seen.contains(name)).collect()).await?;
        Ok(written)
    }

    async fn copy_file(&self, copy: &ArchiveStore, name: String) -> Result<(), ArchiveError> {
        match self.read_if_present(&name).await? {
            Some(content) => copy.put(&name, content.into()).await,
            None => Ok(()),
        }
    }
}
