//! The list that a copy of the archive keeps of its files, so that it can be verified without a database.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::error::ArchiveError;
use crate::store::{ArchiveStore, sha256_of};

/// The checksum list, in the root of the copy. Its first line is the checksum of the rest.
pub(crate) const SUMS_FILE: &str = "copy-sums";

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct CopiedFile {
    pub(crate) sha256: String,
    pub(crate) bytes: u64,
    /// The original file's size and modification time when it had this content. Empty if the original was missing or
    /// damaged.
    pub(crate) version: String,
    /// The number of the backup that has last read the file on both sides.
    pub(crate) read_in: u64,
}

pub(crate) type CopySums = BTreeMap<String, CopiedFile>;

impl ArchiveStore {
    /// Whether a backup has written this location, and no node has used it as its archive since.
    #[clicktally_proto::boxed]
    pub async fn is_copy(&self) -> Result<bool, ArchiveError> {
        Ok(self.size(SUMS_FILE).await?.is_some())
    }

    /// Deletes the checksum list. Call this before a copy is used as an archive, because an archive's files change
    /// without updating the list.
    #[clicktally_proto::boxed]
    pub async fn end_copy(&self) -> Result<(), ArchiveError> {
        self.remove(SUMS_FILE).await
    }

    /// Reads the checksum list. It is empty for a copy made by an earlier release, and `None` if it is damaged.
    pub(crate) async fn copy_sums(&self) -> Result<Option<CopySums>, ArchiveError> {
        let Some(content) = self.read_if_present(SUMS_FILE).await? else { return Ok(Some(CopySums::new())) };
        let parts = str::from_utf8(&content).ok().and_then(|text| text.split_once('\n'));
        let list = parts.filter(|(sum, list)| *sum == sha256_of(list.as_bytes()));
        Ok(list.and_then(|(_, list)| serde_json::from_str(list).ok()))
    }

    pub(crate) async fn put_copy_sums(&self, sums: &CopySums) -> Result<(), ArchiveError> {
        let list = serde_json::json!(sums).to_string();
        self.put(SUMS_FILE, format!("{}\n{list}", sha256_of(list.as_bytes())).into_bytes()).await
    }
}
