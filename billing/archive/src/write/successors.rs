//! The names of rewritten files: the successor of `A.parquet` is `A.r1.parquet`, and then `A.r2.parquet`.

use std::collections::{BTreeMap, BTreeSet};

use clicktally_database::billing::ArchivedStream;
use clicktally_database::billing::compaction::{Successor, stored_files};
use clicktally_database::billing::rewrites::record_rewrite;
use clicktally_database::{Database, LockSession};

use super::buffer::folder_of;
use crate::error::ArchiveError;
use crate::store::{ArchiveStore, sha256_of};

/// The first name without its extension, and how often the file was rewritten. `None`: no Parquet file.
pub(super) fn stem_of(file: &str) -> Option<(&str, u64)> {
    let name = file.strip_suffix(".parquet")?;
    let rewritten = name.rsplit_once(".r").and_then(|(stem, rewrites)| Some((stem, rewrites.parse().ok()?)));
    rewritten.or(Some((name, 0)))
}

pub(super) fn successor_name(file: &str) -> String {
    let (stem, rewrites) = stem_of(file).unwrap_or((file, 0));
    format!("{stem}.r{}.parquet", rewrites + 1)
}

/// Gives each file that is gone its newest successor. Only an older copy of PostgreSQL names such files.
///
/// # Errors
/// `Database`; `Store`.
pub(super) async fn follow_successors(
    database: &Database,
    session: &mut LockSession,
    store: &ArchiveStore,
) -> Result<(), ArchiveError> {
    let (known, found) = (stored_files(database).await?, record_files(store).await?);
    let newest = newest_of_stems(&found);
    for file in &known {
        if found.contains(&file.file) {
            continue;
        }
        let Some((stem, rewrites)) = stem_of(&file.file) else { continue };
        let Some((_, name)) = newest.get(stem).filter(|(newest, _)| *newest > rewrites) else { continue };
        let content = store.read(name).await?;
        let successor = Successor { file: name, bytes: content.len() as u64, sha256: &sha256_of(&content) };
        record_rewrite(session, file, Some(successor), false).await?;
    }
    Ok(())
}

fn newest_of_stems(files: &BTreeSet<String>) -> BTreeMap<&str, (u64, &str)> {
    let mut newest = BTreeMap::new();
    for file in files {
        let Some((stem, rewrites)) = stem_of(file) else { continue };
        let known = newest.entry(stem).or_insert((rewrites, file.as_str()));
        *known = (*known).max((rewrites, file.as_str()));
    }
    newest
}

/// The names of all files of records that the store has.
pub(super) async fn record_files(store: &ArchiveStore) -> Result<BTreeSet<String>, ArchiveError> {
    let mut found = BTreeSet::new();
    for stream in ArchivedStream::ALL {
        found.extend(store.files(folder_of(stream)).await?);
    }
    Ok(found)
}
