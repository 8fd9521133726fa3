//! Files of the archive, from their records to their rows in the manifest.

use bytes::Bytes;
use clicktally_archive_file::{LateDay, Whose, encode_collected, encode_conversions, encode_verdicts, erase};
use clicktally_database::billing::{ArchivedStream, NewFile, manifest};
use clicktally_database::privacy::refresh_hidden;
use clicktally_database::{Database, Day, LateRecords, LockSession};
use clicktally_privacy::Hidden;
use clicktally_privacy::consent::Collection;
use clicktally_proto::fault::{self, is_broken};
use clicktally_proto::identity::shard_key::Partitioner;

use super::buffer::Segment;
use crate::error::{ArchiveError, bigint};
use crate::store::{ArchiveStore, sha256_of};

/// The stream and topic generation to which a file's offsets belong.
#[derive(Debug, Clone, Copy)]
pub(super) struct Place {
    pub(super) stream: ArchivedStream,
    pub(super) log_generation: u32,
    pub(super) partitioner: Partitioner,
}

/// Which personal fields a writer leaves out.
pub(super) struct Withheld {
    database: Database,
    hidden: Hidden,
    truncates_addresses: bool,
}

impl Withheld {
    pub(super) fn new(database: &Database, truncates_addresses: bool) -> Withheld {
        Withheld { database: database.clone(), hidden: Hidden::default(), truncates_addresses }
    }

    /// Loads the current rules for withholding personal fields. It queries PostgreSQL on every call, so a file that is
    /// begun after an erasure request never contains the subject.
    pub(super) async fn now(&self) -> Result<Collection, ArchiveError> {
        refresh_hidden(&self.database, &self.hidden).await?;
        Ok(Collection { refused: self.hidden.refused(), truncates_addresses: self.truncates_addresses })
    }
}

/// 1. Encode. 2. The file, durably. 3. The manifest row. A crash after 2 leaves an orphan that no query reads.
pub(super) async fn write_file(
    session: &mut LockSession,
    store: &ArchiveStore,
    place: Place,
    withheld: &Withheld,
    segment: Segment,
) -> Result<(), ArchiveError> {
    let (new, content) = encode(place, withheld.now().await?, segment).await?;
    // A dead session has lost the lock, so another session may already be writing a file with this name.
    session.require_held().await?;
    store.put(&new.file, content).await?;
    commit(session, &new).await
}

/// Adds a file's row to the manifest. The file must already be durable.
pub(super) async fn commit(session: &mut LockSession, new: &NewFile) -> Result<(), ArchiveError> {
    fault::point("archive.after_upload");
    manifest::add_file(session, new).await?;
    fault::point("archive.after_manifest");
    tracing::debug!(file = new.file, rows = new.rows, "archived");
    Ok(())
}

pub(super) async fn encode(
    place: Place,
    collection: Collection,
    mut segment: Segment,
) -> Result<(NewFile, Vec<u8>), ArchiveError> {
    if is_broken("last-record-unarchived") {
        segment.records.pop();
    }
    let Segment { offset_from, offset_to, .. } = segment;
    assert!(
        segment.records.is_sorted_by(|a, b| a.offset < b.offset)
            && segment.records.iter().all(|record| (offset_from..offset_to).contains(&record.offset)),
        "the records of a file lie in its span, in order"
    );
    let Place { stream, log_generation, partitioner } = place;
    let (file, shard, hour) = (segment.file_name(stream, log_generation), segment.shard, segment.hour);
    let (encoded, sha256) = tokio::task::spawn_blocking(move || {
        let encoded = match stream {
            ArchivedStream::Clicks => encode_collected(segment.shard, &segment.records, partitioner, &collection)?,
            ArchivedStream::Conversions => encode_conversions(segment.shard.0, &segment.records, &collection.refused)?,
            ArchivedStream::Verdicts => {
                let mut file = encode_verdicts(segment.shard.0, &segment.records)?;
                if !collection.refused.is_empty() {
                    let whole = Bytes::from(file.content);
                    let erased = erase(&whole, &Whose::Subjects(collection.refused))?;
                    file.content = erased.map_or(whole, |erased| erased.content).into();
                }
                file
            }
        };
        let sha256 = sha256_of(&encoded.content);
        Ok::<_, ArchiveError>((encoded, sha256))
    })
    .await??;
    let bytes = u64::try_from(encoded.content.len()).map_err(|_| ArchiveError::Overflow("bytes"))?;
    // Check the offset before writing anything. An offset too large for PostgreSQL would otherwise fail only after the
    // upload.
    bigint(offset_to, "log offset")?;
    let new = NewFile {
        file,
        stream,
        log_generation,
        shard,
        offset_from,
        offset_to,
        rows: encoded.rows,
        malformed_rows: encoded.malformed_rows,
        bytes,
        sha256,
        hour,
        event_times_ms: encoded.event_times_ms,
        days: encoded.days.into_iter().filter_map(Day::of).collect(),
        late: encoded.late.0.into_iter().filter_map(late_records).collect(),
    };
    Ok((new, encoded.content))
}

fn late_records((day_ms, late): (u64, LateDay)) -> Option<LateRecords> {
    let LateDay { records, has_decision, campaigns } = late;
    Some(LateRecords { day: Day::of(day_ms)?, records, has_decision, campaigns: Vec::from_iter(campaigns) })
}
