//! One file of a day's touches, as the day's index describes it.

use std::ops::RangeInclusive;

use clicktally_archive::ArchiveError;
use clicktally_archive::work::Context;
use clicktally_archive_file::touches::{Touch, TouchSearch};
use serde::{Deserialize, Serialize};

/// The name of a day's index file. It sorts before the other files, so it is deleted first.
pub(super) const INDEX: &str = "0-index";

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct TouchFile {
    pub(super) name: String,
    /// The file's range of keys, which derive from click ids or are encrypted users.
    pub(super) keys: RangeInclusive<u64>,
    pub(super) touches: u64,
    /// CRC-32C.
    pub(super) checksum: u32,
}

impl TouchFile {
    /// # Errors
    /// `WorkLost` if the file is missing or damaged. The next attempt then writes the day's files again.
    pub(super) fn find(&self, search: &TouchSearch, context: &mut Context<'_>) -> Result<Vec<Touch>, ArchiveError> {
        if let Some(content) = context.read_file(&self.name)?.filter(|content| crc32c::crc32c(content) == self.checksum)
        {
            return Ok(search.find_in(content)?);
        }
        let (folder, _) = self.name.rsplit_once('/').unwrap_or_default();
        context.block_on(context.store.remove(&format!("{folder}/{INDEX}")))?;
        Err(ArchiveError::WorkLost { object: self.name.clone() })
    }
}
