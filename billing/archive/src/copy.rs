//! Keeps a second location equal to an archive that is in use, for backups and for moves.
//!
//! *Promises*: a file is compared with its checksum on both sides when it is copied, and again in every tenth backup. A
//! damaged file never replaces an intact file, and an intact file repairs a damaged file on either side.
//!
//! A file that the archive replaces during one pass is missed by that pass, so a backup makes two passes. A file is
//! deleted from the copy only if neither pass has seen it. The copy then follows erasures and expiry.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt};
use serde::de::IgnoredAny;

use crate::catalogue_journal::{JournalPosition, is_journal_file};
use crate::copy_sums::{CopiedFile, CopySums, SUMS_FILE};
use crate::error::ArchiveError;
use crate::off_thread::off_thread;
use crate::store::{ArchiveStore, ID_FILE, PARTIAL, sha256_of};

/// `up --production` uses this file to detect that a folder is an outdated copy.
pub const STAMP_FILE: &str = "installation-stamp";
/// The archive never deletes files in these folders, so a missing file there has been lost.
pub const KEPT_FOR_GOOD: [&str; 3] = ["privacy", "invoice-numbers", "signed-roots"];
/// Paths that are not copied. A nightly run rewrites `work/`, `roll-call/` only queries running nodes, and the two
/// files describe the location that holds them.
const SKIPPED: [&str; 4] = ["work/", "roll-call/", SUMS_FILE, STAMP_FILE];
/// The manifest does not know these files, and they never change.
const WRITTEN_ONCE: [&str; 4] = ["privacy/key", "fraud-models/", "restores/", "impressions/"];
/// Each restore stores its states in this folder permanently.
const RESTORES_FOLDER: &str = "restores";
/// Each backup rereads one in this many of the unchanged files.
const REREAD_ONE_IN: usize = 10;
/// Number of files that are copied at once. It is small, because each file is held in memory whole.
const FILES_AT_ONCE: usize = 2;

/// What PostgreSQL knows about the files of the archive.
#[derive(Debug, Clone, Default)]
pub struct Manifest {
    /// The expected hash of each file, by name.
    pub sha256: BTreeMap<String, String>,
    /// The files that are needed, and that the archive lacks or has with another size.
    pub missing: Vec<String>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Copied {
    pub files_read: usize,
    /// The files that were bad or missing on one side, and were replaced from the other.
    pub repaired: Vec<String>,
    /// The files that are damaged or missing on both sides.
    pub damaged: Vec<String>,
}

/// Lists each file to copy with its size in bytes, and a version string that changes when the file is written.
async fn listing(store: &ArchiveStore) -> Result<BTreeMap<String, (u64, String)>, ArchiveError> {
    let files = store.list("", |file| (file.size, format!("{} {:?}", file.size, file.last_modified))).await?;
    let is_copied = |name: &str| !name.ends_with(PARTIAL) && !SKIPPED.iter().any(|start| name.starts_with(start));
    Ok(files.into_iter().filter(|(name, _)| is_copied(name)).collect())
}

async fn hashed(store: &ArchiveStore, name: &str) -> Result<Option<(Bytes, String)>, ArchiveError> {
    let Some(content) = store.read_if_present(name).await? else { return Ok(None) };
    off_thread(move || Ok(Some((content.clone(), sha256_of(&content))))).await
}

async fn put_checked(store: &ArchiveStore, name: &str, content: Bytes, sha256: &str) -> Result<(), ArchiveError> {
    store.put(name, content.into()).await?;
    let (file, expected, found) = (name.to_owned(), sha256.to_owned(), store.sha256(name).await?);
    if found == expected { Ok(()) } else { Err(ArchiveError::FileChanged { file, expected, found }) }
}

/// Checks a changed file that has no known checksum, by parsing it. Only journal files and privacy requests are
/// checked, because they may be rewritten.
fn seems_whole(name: &str, content: &[u8]) -> bool {
    match name.split('/').next() {
        Some("catalogue") => is_journal_file(content),
        _ => !name.starts_with("privacy/requests/") || serde_json::from_slice::<IgnoredAny>(content).is_ok(),
    }
}

/// Whether the archive would never have deleted this file of the copy, so that its absence is a loss. `files` lists the
/// archive.
fn is_lasting<Facts>(name: &str, files: &BTreeMap<String, Facts>) -> bool {
    let Some((folder, _)) = name.rsplit_once('/').filter(|_| name.starts_with("catalogue/")) else {
        return KEPT_FOR_GOOD.iter().chain(&["fraud-models"]).any(|folder| name.starts_with(folder));
    };
    // A journal's files are deleted only after a later base is written.
    let (folder, base_of) = (format!("{folder}/"), |file: &str| JournalPosition::of(file).map(|at| at.base));
    let mut journal = files.range(folder.clone()..).take_while(|(file, _)| file.starts_with(&folder));
    journal.all(|(file, _)| base_of(file) <= base_of(name))
}

/// A file to compare between the archive and its copy.
struct Due {
    name: String,
    /// `None`: the archive has lost the file.
    version: Option<String>,
    /// The expected hash. `None`: it is unknown, so the archive's content is trusted.
    sha256: Option<String>,
    /// The copy should have had this content already.
    is_copied: bool,
}

enum Found {
    /// The archive deleted the file after it was listed.
    Gone,
    Good {
        sha256: String,
        bytes: u64,
        was_bad: bool,
    },
    Damaged,
}

struct Pass<'a> {
    archive: &'a ArchiveStore,
    copy: &'a ArchiveStore,
    manifest: &'a Manifest,
    sums: CopySums,
    number: u64,
    copied: Copied,
}

impl Pass<'_> {
    fn due(&self, name: &str, version: Option<&str>) -> Due {
        let is_written_once = WRITTEN_ONCE.iter().any(|start| name.starts_with(start));
        let is_same = |known: &&CopiedFile| is_written_once || version.is_none_or(|version| version == known.version);
        let known = self.sums.get(name);
        let sha256 = self.manifest.sha256.get(name).or(known.filter(is_same).map(|known| &known.sha256)).cloned();
        let is_copied = known.is_some_and(|known| Some(&known.sha256) == sha256.as_ref());
        Due { name: name.to_owned(), version: version.map(str::to_owned), sha256, is_copied }
    }

    async fn compare(&self, Due { name, version, sha256, is_copied }: &Due) -> Result<Found, ArchiveError> {
        let is_good = |(content, found): &(Bytes, String)| {
            sha256.as_ref().map_or_else(|| seems_whole(name, content), |sha256| sha256 == found)
        };
        let original = hashed(self.archive, name).await?;
        if original.is_none() && version.is_some() {
            return Ok(Found::Gone);
        }
        let kept = hashed(self.copy, name).await?;
        let (target, (content, sha256), was_bad) = match (original.filter(is_good), kept) {
            (Some(original), Some(kept)) if original.1 == kept.1 => (None, original, false),
            (Some(original), _) => (Some(self.copy), original, *is_copied),
            (None, Some(kept)) if is_good(&kept) => (Some(self.archive), kept, true),
            (None, _) => return Ok(Found::Damaged),
        };
        let bytes = content.len() as u64;
        if let Some(target) = target {
            put_checked(target, name, content, &sha256).await?;
        }
        Ok(Found::Good { sha256, bytes, was_bad })
    }

    async fn run(&mut self, due: Vec<Due>) -> Result<(), ArchiveError> {
        let this = &*self;
        let compared =
            futures::stream::iter(due).map(|due| async move { this.compare(&due).await.map(|found| (due, found)) });
        let compared: Vec<(Due, Found)> = compared.buffer_unordered(FILES_AT_ONCE).try_collect().await?;
        for (Due { name, version, sha256, .. }, found) in compared {
            self.copied.files_read += 1;
            let (sha256, bytes, version) = match found {
                Found::Gone => continue,
                Found::Good { sha256, bytes, was_bad } => {
                    self.copied.repaired.extend(was_bad.then(|| name.clone()));
                    (sha256, bytes, version.unwrap_or_default())
                }
                // The empty version makes every later backup retry the file, and a check of the copy reports it.
                Found::Damaged => {
                    self.copied.damaged.push(name.clone());
                    (sha256.unwrap_or_default(), 0, String::new())
                }
            };
            self.sums.insert(name, CopiedFile { sha256, bytes, version, read_in: self.number });
        }
        Ok(())
    }
}

impl ArchiveStore {
    /// Makes `copy` equal to this archive. Safe to repeat. With `reads_all` it compares every file, instead of only a
    /// tenth of the unchanged files.
    ///
    /// # Errors
    /// `NoCopy`, and nothing has changed; `FileChanged` if a file differs right after it was written; as
    /// [`ArchiveStore::put`].
    #[clicktally_proto::boxed]
    pub async fn copy_to(
        &self,
        copy: &ArchiveStore,
        manifest: &Manifest,
        reads_all: bool,
    ) -> Result<Copied, ArchiveError> {
        self.require_own_copy(copy).await?;
        copy.remove_abandoned().await?;
        let sums = copy.copy_sums().await?.unwrap_or_default();
        let number = sums.values().map(|known| known.read_in + 1).max().unwrap_or(0);
        let mut pass = Pass { archive: self, copy, manifest, sums, number, copied: Copied::default() };
        let (mut kept, mut seen) = (listing(copy).await?, BTreeSet::new());
        for is_first in [true, false] {
            let files = listing(self).await?;
            let (mut due, mut old) = (Vec::new(), Vec::new());
            for (name, (_, version)) in &files {
                let known = pass.sums.get(name);
                let is_whole = |known: &&CopiedFile| kept.get(name).is_some_and(|(bytes, _)| *bytes == known.bytes);
                match known.filter(|known| known.version == *version).filter(is_whole) {
                    Some(known) => old.push((known.read_in, name, version)),
                    None if pass.copied.damaged.contains(name) => {}
                    None => due.push(pass.due(name, Some(version))),
                }
            }
            if is_first {
                old.sort();
                old.truncate(if reads_all { old.len() } else { old.len().div_ceil(REREAD_ONE_IN) });
                due.extend(old.into_iter().map(|(_, name, version)| pass.due(name, Some(version))));
                let for_good = kept.keys().filter(|name| !files.contains_key(*name) && is_lasting(name, &files));
                let lost =
                    Vec::from_iter(manifest.missing.iter().chain(for_good).filter(|name| !files.contains_key(*name)));
                due.extend(lost.iter().map(|name| pass.due(name, None)));
                seen.extend(lost.into_iter().cloned());
            }
            pass.run(due).await?;
            seen.extend(files.into_keys());
            kept = listing(copy).await?;
        }
        // Write the checksum list before deleting files, so that it never names a file that was deleted on purpose.
        pass.sums.retain(|name, _| seen.contains(name));
        copy.put_copy_sums(&pass.sums).await?;
        let is_needless =
            |name: &String| !seen.contains(name) && !KEPT_FOR_GOOD.iter().any(|kept| name.starts_with(kept));
        copy.remove_all(kept.into_keys().filter(is_needless).collect()).await?;
        Ok(pass.copied)
    }

    /// Fails unless `copy` is a copy of this archive or is empty. An empty location gets this archive's id.
    async fn require_own_copy(&self, copy: &ArchiveStore) -> Result<(), ArchiveError> {
        let refused =
            |reason| ArchiveError::NoCopy { from: self.location().into(), to: copy.location().into(), reason };
        let id = self.found_id().await?.ok_or_else(|| refused("the first is not an archive"))?;
        let content = self.read(ID_FILE).await?;
        let lists_id = |sums: CopySums| sums.get(ID_FILE).is_some_and(|known| known.sha256 == sha256_of(&content));
        match copy.found_id().await? {
            _ if self.location() == copy.location() => return Err(refused("both are the same place")),
            Some(found) if found == id => {}
            _ if copy.copy_sums().await?.is_some_and(lists_id) || listing(copy).await?.is_empty() => {
                copy.put(ID_FILE, content.into()).await?;
            }
            _ => return Err(refused("the second holds another archive, or other files")),
        }
        let restores = BTreeSet::from_iter(self.files(RESTORES_FOLDER).await?);
        if copy.files(RESTORES_FOLDER).await?.iter().any(|seed| !restores.contains(seed) && !seed.ends_with(PARTIAL)) {
            return Err(refused(
                "the second belongs to an installation that was restored from the first, or the first has lost files of its folder restores",
            ));
        }
        Ok(())
    }

    /// Reads every file of this copy, and returns those that are missing or differ from their checksums. If `archive`
    /// is given, also restores the intact files that it lacks.
    ///
    /// # Errors
    /// As [`ArchiveStore::put`].
    #[clicktally_proto::boxed]
    pub async fn read_copy(&self, archive: Option<&ArchiveStore>) -> Result<Vec<String>, ArchiveError> {
        let sums = self.copy_sums().await?;
        let mut damaged = Vec::from_iter(sums.is_none().then(|| SUMS_FILE.to_owned()));
        let sums = sums.unwrap_or_default();
        for name in BTreeSet::from_iter(listing(self).await?.into_keys().chain(sums.keys().cloned())) {
            let is_good = |(_, found): &(Bytes, String)| sums.get(&name).is_none_or(|known| known.sha256 == *found);
            match (hashed(self, &name).await?.filter(is_good), archive) {
                (None, _) => damaged.push(name),
                (Some((content, sha256)), Some(archive))
                    if archive.size(&name).await?.is_none_or(|bytes| bytes == 0) =>
                {
                    put_checked(archive, &name, content, &sha256).await?;
                }
                (Some(_), _) => {}
            }
        }
        Ok(damaged)
    }
}
