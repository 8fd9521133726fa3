//! Imports clicks that were never in Kafka. They are archived with their event time as their arrival time. Their
//! generation sorts after all of Kafka's, so Kafka's copy wins if both have the same click.
//!
//! An import counts once it is finished. It then replaces each earlier import of the same bytes with which it shares a
//! row: other options may give that row another identity, and both would be billed.

use std::collections::{BTreeMap, BTreeSet};

use clicktally_archive_file::RawRecord;
use clicktally_database::billing::imports::{
    NewImport, TakenRows, begin_import, claim_file, counted_imports, finish_import, finish_rewrite,
};
use clicktally_database::billing::manifest::archived_offsets_of;
use clicktally_database::billing::{ArchivedStream, IMPORTS};
use clicktally_database::{Database, Day, LockSession};
use clicktally_proto::click::encode::encode_record;
use clicktally_proto::click::record::Click;
use clicktally_proto::identity::shard_key::{Partitioner, ShardId};

use super::buffer::{Segment, hour_of};
use super::write_file::{Place, Withheld, write_file};
use crate::error::ArchiveError;
use crate::store::ArchiveStore;

/// Maximum number of buffered clicks. A full buffer is sorted by shard and day, and written.
const CLICKS_MAX: usize = 500_000;
/// Size limit of the buffered clicks' long strings: user agents, tokens and ids.
const TEXT_BYTES_MAX: usize = 128 << 20;

pub struct Importer {
    id: i64,
    session: LockSession,
    store: ArchiveStore,
    withheld: Withheld,
    partitioner: Partitioner,
    /// The next offset of each shard.
    next: BTreeMap<ShardId, u64>,
    waiting: Vec<Click>,
    waiting_text_bytes: usize,
    taken: TakenRows,
    days: BTreeSet<Day>,
}

/// What was written.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Imported {
    pub clicks: u64,
    /// The clicks of earlier imports that no longer count.
    pub replaced_clicks: u64,
    /// The days of the imported clicks and of the replaced clicks.
    pub days: BTreeSet<Day>,
}

impl Importer {
    /// The session holds [`AdvisoryLock::Importer`](clicktally_database::AdvisoryLock::Importer).
    ///
    /// # Errors
    /// `Database`.
    #[clicktally_proto::boxed]
    pub async fn start(
        mut session: LockSession,
        database: &Database,
        store: ArchiveStore,
        partitioner: Partitioner,
        log: NewImport<'_>,
    ) -> Result<Importer, ArchiveError> {
        let next = archived_offsets_of(&mut session, ArchivedStream::Clicks, IMPORTS).await?;
        let id = begin_import(&mut session, log).await?;
        let (taken, days) = (TakenRows::default(), BTreeSet::new());
        // The caller has truncated the addresses. An erasure may still be requested while the import runs.
        let withheld = Withheld::new(database, false);
        Ok(Importer {
            id,
            session,
            store,
            withheld,
            partitioner,
            next,
            waiting: Vec::new(),
            waiting_text_bytes: 0,
            taken,
            days,
        })
    }

    /// `line`: where the click's row begins in the log.
    ///
    /// # Errors
    /// After any error, none of the import's clicks count.
    #[clicktally_proto::boxed]
    pub async fn add(&mut self, line: u64, click: Click) -> Result<(), ArchiveError> {
        let byte = usize::try_from(line / 8).map_err(|_| ArchiveError::Overflow("a line"))?;
        let lines = &mut self.taken.lines;
        lines.resize(lines.len().max(byte + 1), 0);
        lines[byte] |= 1 << (line % 8);
        self.waiting_text_bytes +=
            click.user_agent.len() + click.impression_token.len() + click.event_id.len() + click.user_id.len();
        self.waiting.push(click);
        if self.waiting.len() >= CLICKS_MAX || self.waiting_text_bytes >= TEXT_BYTES_MAX {
            self.flush().await
        } else {
            Ok(())
        }
    }

    /// Commits the import. `lacks_campaigns` means that rows were skipped which a repeated import may accept, such as
    /// after their ads are added to the catalogue.
    ///
    /// # Errors
    /// After any error, none of the import's clicks count.
    #[clicktally_proto::boxed]
    pub async fn finish(mut self, lacks_campaigns: bool) -> Result<Imported, ArchiveError> {
        self.flush().await?;
        let Importer { id, mut session, taken, mut days, .. } = self;
        let mut earlier = counted_imports(&mut session, id).await?;
        earlier.retain(|(_, rows)| rows.lines.iter().zip(&taken.lines).any(|(theirs, ours)| theirs & ours != 0));
        let replaced: Vec<i64> = earlier.iter().map(|(id, _)| *id).collect();
        days.extend(finish_import(&mut session, id, &taken, lacks_campaigns, &replaced).await?);
        Ok(Imported { clicks: taken.clicks, replaced_clicks: earlier.iter().map(|(_, rows)| rows.clicks).sum(), days })
    }

    /// Makes these clicks count instead of some files of an earlier import of the same log.
    pub(super) async fn rewrite(
        mut self,
        import: i64,
        files: &[String],
        clicks: Vec<Click>,
    ) -> Result<(), ArchiveError> {
        self.waiting = clicks;
        self.flush().await?;
        Ok(finish_rewrite(&mut self.session, self.id, self.taken.clicks, import, files).await?)
    }

    async fn flush(&mut self) -> Result<(), ArchiveError> {
        let mut clicks = std::mem::take(&mut self.waiting);
        self.waiting_text_bytes = 0;
        let partitioner = self.partitioner;
        let shard_of = |click: &Click| partitioner.shard(click.campaign_id, click.id());
        clicks.sort_by_cached_key(|click| (shard_of(click), click.event_time_ms));
        let key = |click: &Click| (shard_of(click), Day::of(click.event_time_ms));
        for clicks in clicks.chunk_by(|one, next| key(one) == key(next)) {
            let Some(first) = clicks.first() else { continue };
            self.write(shard_of(first), clicks).await?;
            self.taken.clicks += clicks.len() as u64;
            self.days.extend(Day::of(first.event_time_ms));
        }
        Ok(())
    }

    /// Writes one file. `clicks` must be sorted, and all of one shard and one day.
    async fn write(&mut self, shard: ShardId, clicks: &[Click]) -> Result<(), ArchiveError> {
        let next = self.next.entry(shard).or_default();
        let offset_from = *next;
        let record = |(offset, click): (u64, &Click)| RawRecord {
            offset,
            arrival_ms: click.event_time_ms,
            value: encode_record(std::slice::from_ref(click)),
        };
        let records: Vec<RawRecord> = (offset_from..).zip(clicks).map(record).collect();
        let offset_to = offset_from + records.len() as u64;
        let hour = hour_of(clicks.first().map_or(0, |click| click.event_time_ms));
        let segment = Segment { shard, hour, offset_from, offset_to, records };
        let place = Place { stream: ArchivedStream::Clicks, log_generation: IMPORTS, partitioner: self.partitioner };
        claim_file(&mut self.session, self.id, &segment.file_name(place.stream, IMPORTS)).await?;
        write_file(&mut self.session, &self.store, place, &self.withheld, segment).await?;
        *next = offset_to;
        Ok(())
    }
}
