//! Finds a partition whose end Kafka has lost after it was archived, as by a power cut.
//!
//! Kafka reuses the lost offsets for new records, which the archiver would never read. The log may have grown past the
//! archive's end again before the archiver checks. So the loss is detected by a record below that end which is newer
//! than the last archived record.

use clicktally_archive_file::last_arrival_ms;
use clicktally_database::Database;
use clicktally_database::billing::{ArchivedStream, last_archived_file};
use clicktally_kafka::TopicReaders;
use clicktally_proto::event_time::{DAY_MS, UnixMillis};
use clicktally_proto::identity::shard_key::ShardId;

use crate::error::ArchiveError;
use crate::off_thread::off_thread;
use crate::store::ArchiveStore;

/// A partition that lacks more offsets has lost more than its end, so an operator must look at it.
const LOST_MAX: u64 = 1_000_000;

pub struct LostEnds<'a> {
    pub database: &'a Database,
    pub store: &'a ArchiveStore,
    pub stream: ArchivedStream,
    /// Readers of the topic of the manifest's newest generation.
    pub readers: TopicReaders,
    pub now_ms: UnixMillis,
}

impl LostEnds<'_> {
    /// Returns the archive's end offset and its last record's arrival time, if Kafka has lost that record. Unless
    /// `is_suspect`, it reads the last file only if Kafka has a record below that end which is newer than the file.
    ///
    /// # Errors
    /// `Log`; `Database`; `Store`.
    #[clicktally_proto::boxed]
    pub async fn find(&self, shard: ShardId, is_suspect: bool) -> Result<Option<(u64, UnixMillis)>, ArchiveError> {
        let Some(file) = last_archived_file(self.database, self.stream, shard).await? else { return Ok(None) };
        let Some(written_ms) = self.store.written_ms(&file.file).await? else { return Ok(None) };
        let (readers, end) = (&self.readers, file.offset_to);
        if !is_suspect {
            let newer = readers.offset_at(shard, written_ms + 1).await?;
            // A clock that was ahead also leaves records that are too new.
            let is_future = async || {
                let future = readers.offset_at(shard, self.now_ms + DAY_MS / 24).await?;
                Ok::<_, ArchiveError>(future < readers.end_offset(shard).await?)
            };
            if newer >= end || is_future().await? {
                return Ok(None);
            }
        }
        let content = self.store.read(&file.file).await?;
        let Some(arrival_ms) = off_thread(move || Ok(last_arrival_ms(content))).await? else { return Ok(None) };
        let lost = end.saturating_sub(readers.offset_at(shard, arrival_ms + 1).await?);
        Ok((1..=LOST_MAX).contains(&lost).then_some((end, arrival_ms)))
    }
}
