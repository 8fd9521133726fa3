//! The journal of a group's catalogue: terms, campaign states, plans and ads. A restore replays it.
//!
//! *Writes* `catalogue/CLUSTER/GROUP/BASE-NUMBER`. Number 0 is a base: the whole catalogue as of the Raft index `BASE`,
//! with every revision of the terms. Each further number has the changes since the file before.
//!
//! *Promises*: only the highest base counts, and a new base deletes the files before it. A restored cluster's indexes
//! are above those of all earlier ones. So its first base supersedes their journal, even if an earlier cluster writes
//! again.

use std::collections::BTreeSet;

use clicktally_database::Database;
use clicktally_database::catalog::{CatalogueChange, ExportedCatalogue, RefusedTerms, add_terms};
use clicktally_database::restoration::terms_after;
use clicktally_proto::codec::{self, CodecError};
use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::identity::cluster_id::ClusterId;
use clicktally_proto::identity::shard_key::{GroupId, Partitioner};
use futures::StreamExt;
use serde::{Deserialize, Serialize};

use crate::error::ArchiveError;
use crate::off_thread::off_thread;
use crate::store::ArchiveStore;

/// Maximum number of files in a journal, including its base.
const FILES_MAX: u32 = 1_000;
const CHANGES_PER_FRAME: usize = 10_000;
const READS_AT_ONCE: usize = 16;

/// Names a file of the journal.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct JournalPosition {
    /// The Raft index of the base.
    pub base: u64,
    /// 0 is the base itself.
    pub number: u32,
}

impl JournalPosition {
    /// The position of the next file, or `None` if the journal is full and needs a new base.
    pub fn next(self) -> Option<JournalPosition> {
        (self.number + 1 < FILES_MAX).then_some(JournalPosition { number: self.number + 1, ..self })
    }

    pub(crate) fn of(file: &str) -> Option<JournalPosition> {
        let (base, number) = file.rsplit('/').next()?.split_once('-')?;
        Some(JournalPosition { base: base.parse().ok()?, number: number.parse().ok()? })
    }
}

/// The first frame of a file. Frames of changes follow it. Every frame is prefixed with its length.
#[derive(Serialize, Deserialize)]
struct Head {
    read_at_ms: UnixMillis,
    frames: usize,
}

/// What a journal holds.
#[derive(Debug, Default)]
pub struct Journaled {
    /// `None`: the archive has no base.
    pub catalogue: Option<ExportedCatalogue>,
    /// The first file that is missing or damaged. The catalogue is as of the file before it.
    pub fault: Option<String>,
}

#[derive(Debug, Clone)]
pub struct CatalogueJournal {
    pub store: ArchiveStore,
    pub cluster: ClusterId,
    pub partitioner: Partitioner,
    pub group: GroupId,
}

impl CatalogueJournal {
    /// The cluster that has written a journal last.
    ///
    /// # Errors
    /// `Store`.
    #[clicktally_proto::boxed]
    pub async fn newest_cluster(store: &ArchiveStore) -> Result<Option<ClusterId>, ArchiveError> {
        let newest = store.written_at("catalogue").await?.into_iter().max_by_key(|(_, at)| *at);
        Ok(newest.and_then(|(file, _)| file.split('/').nth(1)?.parse().ok()))
    }

    /// Writes a base: the group's terms in PostgreSQL up to the Raft `index`, and `changes`.
    ///
    /// # Errors
    /// `LaterJournal`; `Database`; as [`CatalogueJournal::append`].
    #[clicktally_proto::boxed]
    pub async fn write_base(
        &self,
        database: &Database,
        index: u64,
        read_at_ms: UnixMillis,
        mut changes: Vec<CatalogueChange>,
    ) -> Result<JournalPosition, ArchiveError> {
        let mut terms = terms_after(database, self.cluster, self.partitioner, self.group, 0).await?;
        terms.retain(|old| old.revision <= index);
        let stored: BTreeSet<u64> = terms.iter().map(|old| old.revision).collect();
        changes.retain(|change| !matches!(change, CatalogueChange::Terms(new) | CatalogueChange::Stopped(new) if stored.contains(&new.revision)));
        changes.extend(terms.into_iter().map(CatalogueChange::of_revision));
        let (base, before) = (JournalPosition { base: index, number: 0 }, self.positions().await?);
        if before.last().is_some_and(|last| last.base > index) {
            return Err(ArchiveError::LaterJournal { folder: self.folder() });
        }
        self.append(base, read_at_ms, changes).await?;
        for old in before.into_iter().filter(|old| *old != base) {
            self.store.remove(&self.file(old)).await?;
        }
        Ok(base)
    }

    /// Writes the changes since the file before `position`.
    ///
    /// # Errors
    /// `JournalCodec`; as [`ArchiveStore::put`].
    #[clicktally_proto::boxed]
    pub async fn append(
        &self,
        position: JournalPosition,
        read_at_ms: UnixMillis,
        changes: Vec<CatalogueChange>,
    ) -> Result<(), ArchiveError> {
        let content = off_thread(move || encode(read_at_ms, &changes).map_err(ArchiveError::JournalCodec)).await?;
        self.store.put(&self.file(position), content).await
    }

    /// # Errors
    /// `Store`.
    #[clicktally_proto::boxed]
    pub async fn read(&self) -> Result<Journaled, ArchiveError> {
        let (positions, mut found) = (self.positions().await?, Journaled::default());
        let Some(&newest) = positions.last() else { return Ok(found) };
        // A copy of the archive may have later files without their base.
        let base = positions.iter().rfind(|position| position.number == 0).map_or(newest.base, |first| first.base);
        let last = positions.iter().rfind(|position| position.base == base).map_or(0, |last| last.number);
        let mut files: Vec<JournalPosition> = (0..=last).map(|number| JournalPosition { base, number }).collect();
        files.extend((newest.base != base).then_some(JournalPosition { number: 0, ..newest }));
        let read = |position: JournalPosition| async move {
            let file = self.file(position);
            (self.store.read_if_present(&file).await, file)
        };
        let mut contents = futures::stream::iter(files).map(read).buffered(READS_AT_ONCE);
        while let Some((content, file)) = contents.next().await {
            let (read_at_ms, changes) = match content?.map(|content| decode(&content)) {
                Some(Ok(decoded)) => decoded,
                Some(Err(error)) => return Ok(Journaled { fault: Some(format!("{file} ({error})")), ..found }),
                None => return Ok(Journaled { fault: Some(format!("{file} (it is missing)")), ..found }),
            };
            let catalogue = found.catalogue.get_or_insert_default();
            catalogue.read_at_ms = read_at_ms;
            changes.into_iter().for_each(|change| catalogue.apply(change));
        }
        Ok(found)
    }

    /// Adds the revisions that PostgreSQL lacks, each with its own effective time. Returns the number added, and the
    /// revisions that PostgreSQL rejected.
    ///
    /// # Errors
    /// `Database`.
    #[clicktally_proto::boxed]
    pub async fn reload_terms(
        &self,
        database: &Database,
        catalogue: &ExportedCatalogue,
    ) -> Result<(usize, Vec<RefusedTerms>), ArchiveError> {
        let stored = terms_after(database, self.cluster, self.partitioner, self.group, 0).await?;
        let stored: BTreeSet<_> = stored.into_iter().map(|old| (old.terms.campaign_id, old.revision)).collect();
        let mut rows: Vec<_> = catalogue.terms.values().map(|revision| revision.as_row()).collect();
        rows.retain(|row| !stored.contains(&(row.campaign_id, row.revision)));
        let refused = add_terms(database, Some(self.cluster), &rows).await?;
        Ok((rows.len() - refused.len(), refused))
    }

    async fn positions(&self) -> Result<Vec<JournalPosition>, ArchiveError> {
        let files = self.store.files(&self.folder()).await?;
        let mut positions: Vec<_> = files.iter().filter_map(|file| JournalPosition::of(file)).collect();
        positions.sort_unstable();
        Ok(positions)
    }

    fn folder(&self) -> String {
        format!("catalogue/{}/{}", self.cluster, self.group.0)
    }

    fn file(&self, position: JournalPosition) -> String {
        format!("{}/{:020}-{:04}", self.folder(), position.base, position.number)
    }
}

fn encode(read_at_ms: UnixMillis, changes: &[CatalogueChange]) -> Result<Vec<u8>, CodecError> {
    let mut content = Vec::new();
    let mut add = |frame: Vec<u8>| {
        content.extend((frame.len() as u64).to_le_bytes());
        content.extend(frame);
    };
    add(codec::encode(&Head { read_at_ms, frames: changes.len().div_ceil(CHANGES_PER_FRAME) })?);
    for some in changes.chunks(CHANGES_PER_FRAME) {
        add(codec::encode(&some)?);
    }
    Ok(content)
}

fn decode(mut content: &[u8]) -> Result<(UnixMillis, Vec<CatalogueChange>), CodecError> {
    let head: Head = codec::decode(next_frame(&mut content)?)?;
    let mut changes = Vec::new();
    for _ in 0..head.frames {
        changes.extend(codec::decode::<Vec<CatalogueChange>>(next_frame(&mut content)?)?);
    }
    Ok((head.read_at_ms, changes))
}

pub(crate) fn is_journal_file(content: &[u8]) -> bool {
    decode(content).is_ok()
}

fn next_frame<'a>(content: &mut &'a [u8]) -> Result<&'a [u8], CodecError> {
    let whole: &'a [u8] = content;
    let split = whole
        .split_first_chunk::<8>()
        .and_then(|(length, rest)| rest.split_at_checked(usize::try_from(u64::from_le_bytes(*length)).ok()?));
    let (frame, rest) = split.ok_or(CodecError::Short(whole.len()))?;
    *content = rest;
    Ok(frame)
}
