//! The files of one backup, in a folder or below a prefix of a bucket.
//!
//! `SHA256SUMS` is written last, so a backup without it is partial. `backup.json` names the files that must be there.

use std::collections::BTreeMap;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, ensure};
use clicktally_archive::ArchiveStore;
use clicktally_database::dump::Table;
use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::identity::shard_key::GroupId;
use clicktally_proto::text::time::{format_time, parse_time};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

/// Raise it if an older build would misread a backup.
pub const FORMAT: u16 = 1;
pub const SUMS: &str = "SHA256SUMS";
pub(super) const SETTINGS_FILE: &str = "configuration.toml";
const CONTENTS: &str = "backup.json";

/// A time to the second, such as `20261130T031500Z`. It names backups and restores.
pub fn name_of(time_ms: UnixMillis) -> String {
    format_time(time_ms - time_ms % 1_000).replace(['-', ':'], "")
}

/// The reverse of [`name_of`]. `None` for any other name.
pub fn time_of(name: &str) -> Option<UnixMillis> {
    let (year, month, day_and_hour) = (name.get(..4)?, name.get(4..6)?, name.get(6..11)?);
    parse_time(&format!("{year}-{month}-{day_and_hour}:{}:{}", name.get(11..13)?, name.get(13..)?))
}

/// What `backup.json` holds.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Contents {
    pub format: u16,
    pub taken_at: String,
    pub cluster: String,
    pub archive: String,
    pub groups: u16,
    /// The last migration of the database.
    pub schema_version: i64,
    /// A database whose terms end before this time is older than the backup.
    pub terms_complete_to_ms: UnixMillis,
    pub tables: Vec<StoredTable>,
    /// Configuration keys, such as `access.file`.
    pub keys: Vec<String>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct StoredTable {
    #[serde(flatten)]
    pub table: Table,
    pub files: Vec<String>,
}

pub(super) fn state_file(group: GroupId) -> String {
    format!("state/group-{}", group.0)
}

pub(super) fn key_file(key: &str) -> String {
    format!("keys/{key}")
}

fn sum_of(content: &[u8]) -> String {
    hex::encode(Sha256::digest(content))
}

/// The folder that a location names; `None` for a bucket.
pub fn local(location: &str) -> Option<&Path> {
    (!location.starts_with("s3://")).then(|| Path::new(location.strip_prefix("file://").unwrap_or(location)))
}

/// Makes a new folder that only its owner can enter, because it holds keys, invoices or clicks.
pub(super) fn create_private(location: &str) -> anyhow::Result<()> {
    let Some(folder) = local(location) else { return Ok(()) };
    let parents = folder.parent().map_or(Ok(()), std::fs::create_dir_all);
    let created = parents.and_then(|()| std::fs::DirBuilder::new().mode(0o700).create(folder));
    let is_denied = created.as_ref().is_err_and(|error| error.kind() == std::io::ErrorKind::PermissionDenied);
    let remedy = if is_denied { " (give its parent to this user with `chown -R`)" } else { "" };
    created.with_context(|| format!("cannot create the folder {location}{remedy}"))
}

/// A backup that is being written. In a folder it is deleted if it is not finished, because it may have filled the disk.
pub struct NewBackup {
    unfinished: Option<PathBuf>,
    store: ArchiveStore,
    sums: String,
    bytes: u64,
}

impl NewBackup {
    /// # Errors
    /// The folder exists, or cannot be made.
    pub fn create(location: &str) -> anyhow::Result<NewBackup> {
        create_private(location)?;
        let unfinished = local(location).map(Path::to_owned);
        Ok(NewBackup { unfinished, store: ArchiveStore::open(location)?, sums: String::new(), bytes: 0 })
    }

    #[clicktally_proto::boxed]
    pub async fn add(&mut self, file: &str, content: Vec<u8>) -> anyhow::Result<()> {
        let sum = sum_of(&content);
        self.sums += &format!("{sum}  {file}\n");
        self.bytes += content.len() as u64;
        self.store.put(file, content).await.with_context(|| format!("cannot write {file} of the backup"))?;
        ensure!(
            self.store.sha256(file).await? == sum,
            "{file} of the backup differs after it was written: check the disk"
        );
        Ok(())
    }

    /// Returns the bytes of its files.
    #[clicktally_proto::boxed]
    pub async fn finish(mut self, contents: &Contents) -> anyhow::Result<u64> {
        self.add(CONTENTS, serde_json::to_vec_pretty(contents)?).await?;
        self.store.put(SUMS, self.sums.clone().into_bytes()).await.with_context(|| format!("cannot write {SUMS}"))?;
        self.unfinished = None;
        Ok(self.bytes)
    }
}

impl Drop for NewBackup {
    fn drop(&mut self) {
        if let Some(folder) = &self.unfinished {
            // What remains is a partial backup, which a restore refuses.
            let _ = std::fs::remove_dir_all(folder);
        }
    }
}

/// The id of the archive that a backup belongs to. `None`: that cannot be read.
#[clicktally_proto::boxed]
pub async fn archive_of(backup: &str) -> Option<String> {
    Some(Backup::open_contents(backup).await.ok()?.contents.archive)
}

/// A backup whose files were all found intact.
pub struct Backup {
    store: ArchiveStore,
    /// By file.
    sums: BTreeMap<String, String>,
    pub contents: Contents,
}

impl Backup {
    /// # Errors
    /// The backup is partial, damaged, or of a newer format.
    #[clicktally_proto::boxed]
    pub async fn open(location: &str) -> anyhow::Result<Backup> {
        let backup = Backup::open_contents(location).await?;
        let Contents { groups, tables, keys, .. } = &backup.contents;
        let mut files: Vec<String> = (0..*groups).map(|group| state_file(GroupId(group))).collect();
        files.extend(tables.iter().flat_map(|table| table.files.iter().cloned()));
        files.extend(keys.iter().map(|key| key_file(key)));
        for file in files {
            backup.read(&file).await?;
        }
        Ok(backup)
    }

    /// Reads no other file than `backup.json`.
    async fn open_contents(location: &str) -> anyhow::Result<Backup> {
        ensure!(local(location).is_none_or(Path::is_dir), "there is no folder {location}: name the folder of a backup");
        let store = ArchiveStore::open(location)?;
        let sums = store.read_if_present(SUMS).await?.with_context(|| {
            format!("{location} has no {SUMS}, so it is a partial backup or none: name one of the folders that `backup` has made")
        })?;
        let sums = String::from_utf8_lossy(&sums);
        let sums = sums.lines().filter_map(|line| line.split_once("  "));
        let sums = sums.map(|(sum, file)| (file.to_owned(), sum.to_owned())).collect();
        let mut backup = Backup { store, sums, contents: Contents::default() };
        let contents: serde_json::Value = serde_json::from_slice(&backup.read(CONTENTS).await?)?;
        ensure!(contents["format"] == FORMAT, "a newer release wrote this backup: restore it with that release");
        backup.contents = serde_json::from_value(contents)?;
        Ok(backup)
    }

    /// Compares the file with its checksum each time.
    #[clicktally_proto::boxed]
    pub async fn read(&self, file: &str) -> anyhow::Result<Vec<u8>> {
        let damaged = |fault: &str| format!("the backup is damaged, so use another copy of it: {file} {fault}");
        let sum = self.sums.get(file).with_context(|| damaged("has no checksum"))?;
        let content = self.store.read(file).await.with_context(|| damaged("cannot be read"))?;
        ensure!(sum_of(&content) == *sum, "{}", damaged("differs from its checksum"));
        Ok(content.into())
    }
}
