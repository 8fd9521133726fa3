//! Reads one shard for the archiver in bounded pieces, and pauses after an error.

use std::time::Duration;

use clicktally_archive_file::RawRecord;
use clicktally_proto::click_log::{LogError, ShardReader};
use clicktally_proto::identity::shard_key::ShardId;

/// Size limit of one read of a shard. The last record may exceed it.
pub const READ_BYTES_MAX: usize = 1 << 20;
pub const READ_RECORDS_MAX: usize = 1_000;
/// How long to wait before reopening an unreadable shard, which then reports its error again.
pub const REOPEN_PAUSE: Duration = Duration::from_secs(10);

/// What was read of one shard since the read before.
#[derive(Debug)]
pub struct Read {
    pub shard: ShardId,
    pub records: Vec<RawRecord>,
    /// Every readable record below this offset was read.
    pub next: u64,
}

/// Opens a reader of a shard at an offset.
pub type Open<'a> = &'a dyn Fn(ShardId, u64) -> Result<Box<dyn ShardReader>, LogError>;

/// How far one shard was handed over.
pub struct ShardCursor {
    shard: ShardId,
    next: u64,
    /// `None` at first, and after an error.
    reader: Option<Box<dyn ShardReader>>,
    /// The monotonic time before which no reader is opened.
    opens_at: Duration,
}

impl ShardCursor {
    pub fn new(shard: ShardId, next: u64) -> ShardCursor {
        ShardCursor { shard, next, reader: None, opens_at: Duration::ZERO }
    }

    /// Reads the shard's next records. `None` if there are none, or during the pause after an error.
    pub fn read(&mut self, open: Open<'_>, now: Duration) -> Result<Option<Read>, LogError> {
        if self.reader.is_none() && now < self.opens_at {
            return Ok(None);
        }
        self.opens_at = now + REOPEN_PAUSE;
        let mut reader = self.reader.take().map_or_else(|| open(self.shard, self.next), Ok)?;
        let read = read_some(self.shard, reader.as_mut())?;
        self.next = reader.position();
        self.reader = Some(reader);
        Ok(read)
    }
}

/// `None` if the reader has not moved.
fn read_some(shard: ShardId, reader: &mut dyn ShardReader) -> Result<Option<Read>, LogError> {
    let (before, mut records, mut bytes) = (reader.position(), Vec::new(), 0);
    while records.len() < READ_RECORDS_MAX && bytes < READ_BYTES_MAX {
        let drained = reader.drain(1, &mut |record| {
            bytes += record.value.len();
            let (offset, arrival_ms) = (record.offset, record.arrival_ms);
            records.push(RawRecord { offset, arrival_ms, value: record.value.to_vec() });
        });
        match drained {
            Ok(0) => break,
            Ok(_) => {}
            // Return the records read so far. The next read hits the error again.
            Err(_) if !records.is_empty() => break,
            Err(error) => return Err(error),
        }
    }
    let next = reader.position();
    Ok((next > before).then_some(Read { shard, records, next }))
}
