//! Reads a shard's records back from the archive, as the log delivered them.
//!
//! Reads: manifest rows, then their files, each compared with its hash. Promises: every readable record of the range,
//! once and in order. A record of several clicks is packed again, so its bytes may differ from those in the log; its
//! clicks do not. An undecodable record keeps its original bytes.

use std::ops::Range;

use bytes::Bytes;
use clicktally_archive_file::RawRecord;
use clicktally_archive_file::rows::{Logged, Origin, Rows, Selection};
use clicktally_database::Database;
use clicktally_database::billing::{ArchivedStream, ManifestFile, files_of_range, log_generations};
use clicktally_proto::click::encode::encode_record;
use clicktally_proto::click::record::Click;
use clicktally_proto::click_log::{LogError, LogRecord, ShardReader};
use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::identity::log_id::LogId;
use clicktally_proto::identity::shard_key::ShardId;
use clicktally_proto::next_move::NextMove;
use tokio::sync::mpsc;

use crate::error::ArchiveError;
use crate::manifest::first_missing;
use crate::store::ArchiveStore;

/// Maximum number of chunks that are read ahead. Reading pauses while the queue is full.
const CHUNKS_AHEAD_MAX: usize = 2;

/// Every readable record below `next` that no earlier chunk had.
#[derive(Debug)]
struct Chunk {
    records: Vec<RawRecord>,
    next: u64,
}

/// A reader of one range of a shard's archived records. [`ShardReader::position`] stops at the end of the range.
#[derive(Debug)]
pub struct ArchivedRecords {
    shard: ShardId,
    range: Range<u64>,
    position: u64,
    chunks: mpsc::Receiver<Result<Chunk, LogError>>,
    records: std::vec::IntoIter<RawRecord>,
    /// The end of the present chunk.
    next: u64,
    failure: Option<LogError>,
}

impl ArchivedRecords {
    /// Reads on in the background, until it is dropped. `log`: the topic to which the offsets belong.
    ///
    /// # Errors
    /// `NotArchived`, naming the offsets that the archive lacks.
    #[clicktally_proto::boxed]
    pub async fn open(
        database: &Database,
        store: ArchiveStore,
        log: Option<LogId>,
        shard: ShardId,
        range: Range<u64>,
    ) -> Result<ArchivedRecords, ArchiveError> {
        assert!(range.start < range.end, "a range that the log has lost holds at least one offset");
        let files = match log_generations(database, ArchivedStream::Clicks).await?.of(log) {
            Some(generation) => files_of_range(database, generation, shard, range.clone()).await?,
            // Nothing of this topic has been archived yet.
            None => Vec::new(),
        };
        if let Some(missing) = first_missing(&files, &range) {
            return Err(ArchiveError::NotArchived { shard: shard.0, from: missing.start, to: missing.end });
        }
        let (sender, chunks) = mpsc::channel(CHUNKS_AHEAD_MAX);
        let (from, wanted, database) = (range.start, range.clone(), database.clone());
        tokio::spawn(async move {
            if let Err(error) = read_files(&database, &store, files, &wanted, &sender).await {
                // The reader may be gone already. Then no error reaches it.
                let _ = sender.send(Err(log_error(&error))).await;
            }
        });
        let records = Vec::new().into_iter();
        Ok(ArchivedRecords { shard, range, position: from, chunks, records, next: from, failure: None })
    }

    pub fn is_at_end(&self) -> bool {
        self.position == self.range.end
    }

    /// Returns false if no chunk has arrived yet, or all were taken.
    fn next_chunk(&mut self) -> Result<bool, LogError> {
        match self.chunks.try_recv() {
            Ok(Ok(chunk)) => {
                (self.records, self.next) = (chunk.records.into_iter(), chunk.next);
                Ok(true)
            }
            Ok(Err(error)) => Err(error),
            Err(mpsc::error::TryRecvError::Disconnected) if !self.is_at_end() => {
                Err(LogError::Unavailable(format!("the archive is no longer read for shard {}", self.shard.0)))
            }
            Err(_) => Ok(false),
        }
    }
}

impl ShardReader for ArchivedRecords {
    fn drain(&mut self, records_max: usize, take: &mut dyn FnMut(LogRecord<'_>)) -> Result<usize, LogError> {
        let mut taken = 0;
        while taken < records_max && self.failure.is_none() {
            if let Some(RawRecord { offset, arrival_ms, value }) = self.records.next() {
                take(LogRecord { offset, arrival_ms, value: &value });
                (self.position, taken) = (offset + 1, taken + 1);
                continue;
            }
            self.position = self.next;
            match self.next_chunk() {
                Ok(true) => {}
                Ok(false) => break,
                Err(error) => self.failure = Some(error),
            }
        }
        match &self.failure {
            Some(error) if taken == 0 => Err(error.clone()),
            _ => Ok(taken),
        }
    }

    fn position(&self) -> u64 {
        self.position
    }
}

fn log_error(error: &ArchiveError) -> LogError {
    match error.next_move() {
        NextMove::Retry => LogError::Unavailable(error.to_string()),
        NextMove::Reject | NextMove::Halt => LogError::Fatal(error.to_string()),
    }
}

type Chunks = mpsc::Sender<Result<Chunk, LogError>>;

async fn read_files(
    database: &Database,
    store: &ArchiveStore,
    files: Vec<ManifestFile>,
    range: &Range<u64>,
    chunks: &Chunks,
) -> Result<(), ArchiveError> {
    for file in files {
        let content = match store.read_verified(&file).await {
            // Every shard may have such a reader, so none holds the files. An erasure may have rewritten this one.
            Err(gone @ ArchiveError::Store(object_store::Error::NotFound { .. })) => {
                let now = files_of_range(database, file.log_generation, file.shard, file.offset_from..file.offset_to);
                let is_successor =
                    |now: &ManifestFile| (now.offset_from, now.offset_to) == (file.offset_from, file.offset_to);
                store.read_verified(&now.await?.pop().filter(is_successor).ok_or(gone)?).await?
            }
            read => read?,
        };
        let (range, chunks) = (range.clone(), chunks.clone());
        tokio::task::spawn_blocking(move || read_file(&file, content, &range, &chunks)).await??;
    }
    Ok(())
}

/// Ends early if the reader is gone.
fn read_file(file: &ManifestFile, content: Bytes, range: &Range<u64>, chunks: &Chunks) -> Result<(), ArchiveError> {
    let mut open: Option<OpenRecord> = None;
    for batch in Selection::ALL.of_file(content)? {
        let mut records = Vec::new();
        take_rows(&Rows::new(Origin::default(), batch?), range, &mut open, &mut records)?;
        let Some(next) = records.last().map(|record| record.offset + 1) else { continue };
        if chunks.blocking_send(Ok(Chunk { records, next })).is_err() {
            return Ok(());
        }
    }
    let records = open.map(OpenRecord::close).into_iter().collect();
    // The range may end within the file. Offsets without a record are passed, too.
    let _ = chunks.blocking_send(Ok(Chunk { records, next: file.offset_to.min(range.end) }));
    Ok(())
}

/// A record whose next click may be in the next row.
struct OpenRecord {
    offset: u64,
    arrival_ms: UnixMillis,
    clicks: Vec<Click>,
}

impl OpenRecord {
    fn close(self) -> RawRecord {
        RawRecord { offset: self.offset, arrival_ms: self.arrival_ms, value: encode_record(&self.clicks) }
    }
}

/// Adds the records that the rows complete.
fn take_rows(
    rows: &Rows,
    range: &Range<u64>,
    open: &mut Option<OpenRecord>,
    records: &mut Vec<RawRecord>,
) -> Result<(), ArchiveError> {
    for Logged { place, arrival_ms, value } in rows.records()?.filter(|row| range.contains(&row.place.offset)) {
        let offset = place.offset;
        records.extend(open.take_if(|open| open.offset != offset).map(OpenRecord::close));
        match value {
            Ok(click) => {
                open.get_or_insert_with(|| OpenRecord { offset, arrival_ms, clicks: Vec::new() })
                    .clicks
                    .push(click.to_click());
            }
            Err(malformed) => records.push(RawRecord { offset, arrival_ms, value: malformed.to_vec() }),
        }
    }
    Ok(())
}
