//! Per-shard buffers of records that are read but not yet archived, and the rule for when to flush them.

use std::collections::BTreeMap;
use std::time::Duration;

use chrono::{DateTime, DurationRound, TimeDelta, Utc};
use clicktally_archive_file::RawRecord;
use clicktally_database::billing::ArchivedStream;
use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::identity::shard_key::ShardId;

use super::file_name::{FileName, Partition};

/// The limits at which a shard's buffer is flushed to a file. The first limit reached triggers the flush.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FlushLimits {
    pub records_max: usize,
    pub bytes_max: usize,
    pub age_max: Duration,
    /// Size limit of all buffers together. Beyond it, the largest buffer is flushed.
    pub all_bytes_max: usize,
}

impl FlushLimits {
    /// Whether more records may be read. If not, [`FlushLimits::next_due`] names a buffer.
    pub fn has_room(&self, buffers: &BTreeMap<ShardId, ShardBuffer>) -> bool {
        !self.is_exceeded_by(buffers) && !buffers.values().any(|buffer| buffer.is_full(self))
    }

    /// The buffer to flush next. The oldest due buffer goes first, so that none starves. `wanted` holds the end offsets
    /// (exclusive) that a flush request is waiting for.
    pub fn next_due(
        &self,
        buffers: &BTreeMap<ShardId, ShardBuffer>,
        wanted: &BTreeMap<ShardId, u64>,
        now: Duration,
    ) -> Option<ShardId> {
        let due = buffers.values().filter(|buffer| {
            let is_wanted = wanted.get(&buffer.shard).is_some_and(|end| buffer.from < *end && *end <= buffer.next);
            !buffer.is_empty() && (is_wanted || buffer.is_due(self, now))
        });
        let largest = || buffers.values().max_by_key(|buffer| buffer.bytes).filter(|_| self.is_exceeded_by(buffers));
        due.min_by_key(|buffer| buffer.oldest).or_else(largest).map(|buffer| buffer.shard)
    }

    fn is_exceeded_by(&self, buffers: &BTreeMap<ShardId, ShardBuffer>) -> bool {
        buffers.values().map(|buffer| buffer.bytes).sum::<usize>() > self.all_bytes_max
    }
}

/// All readable records of one shard in `[offset_from, offset_to)`, taken by the log within one hour. They are the
/// content of one file. Offsets have holes, where the log holds markers of transactions or aborted records. There may
/// be no record.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Segment {
    pub shard: ShardId,
    pub hour: DateTime<Utc>,
    pub offset_from: u64,
    /// Exclusive.
    pub offset_to: u64,
    pub records: Vec<RawRecord>,
}

impl Segment {
    pub fn file_name(&self, stream: ArchivedStream, generation: u32) -> String {
        let partition = Partition { stream, generation, shard: self.shard };
        FileName { partition, hour: self.hour, offsets: self.offset_from..self.offset_to }.written()
    }
}

/// One shard's buffer: everything readable in `[from, next)`.
#[derive(Debug)]
pub struct ShardBuffer {
    shard: ShardId,
    /// Everything below is archived, or is being written.
    from: u64,
    /// The next offset due.
    next: u64,
    records: Vec<RawRecord>,
    bytes: usize,
    /// Monotonic time at which the oldest buffered offset was taken in.
    oldest: Option<Duration>,
}

/// An offset was read twice.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Repeat {
    pub due: u64,
    pub found: u64,
}

impl ShardBuffer {
    pub fn new(shard: ShardId, next: u64) -> ShardBuffer {
        ShardBuffer { shard, from: next, next, records: Vec::new(), bytes: 0, oldest: None }
    }

    /// Appends the next readable record. A gap before it is not a loss: the log reader itself reports a loss when the
    /// expected offset is below the log's start.
    ///
    /// # Errors
    /// [`Repeat`] when the record lies before the offset due.
    pub fn push(&mut self, record: RawRecord, now: Duration) -> Result<(), Repeat> {
        if record.offset < self.next {
            return Err(Repeat { due: self.next, found: record.offset });
        }
        self.bytes += record.value.len();
        let next = record.offset + 1;
        self.records.push(record);
        self.pass_to(next, now)
    }

    /// Notes that every readable record below `next` was taken.
    ///
    /// # Errors
    /// [`Repeat`] when `next` lies before the offset due.
    pub fn pass_to(&mut self, next: u64, now: Duration) -> Result<(), Repeat> {
        if next < self.next {
            return Err(Repeat { due: self.next, found: next });
        }
        self.next = next;
        if self.from < self.next {
            self.oldest.get_or_insert(now);
        }
        Ok(())
    }

    fn is_full(&self, limits: &FlushLimits) -> bool {
        self.records.len() >= limits.records_max || self.bytes >= limits.bytes_max
    }

    /// Whether the buffer is full or old.
    pub fn is_due(&self, limits: &FlushLimits, now: Duration) -> bool {
        self.is_full(limits) || self.age(now) >= limits.age_max
    }

    /// Zero when empty.
    pub fn age(&self, now: Duration) -> Duration {
        self.oldest.map_or(Duration::ZERO, |oldest| now.saturating_sub(oldest))
    }

    /// Whether it has no offset. Offsets without a record count.
    pub fn is_empty(&self) -> bool {
        self.from == self.next
    }

    /// The first offset that no segment has.
    pub fn taken_to(&self) -> u64 {
        self.from
    }

    /// The next offset due.
    pub fn next(&self) -> u64 {
        self.next
    }

    /// Everything buffered, cut wherever the hour of arrival changes; the buffer is empty after. `now_ms`: the arrival
    /// of offsets without a record, which have none of their own.
    pub fn take(&mut self, now_ms: UnixMillis) -> Vec<Segment> {
        self.bytes = 0;
        self.oldest = None;
        let records = self.records.len();
        let mut segments: Vec<Segment> = Vec::new();
        let mut begin = self.from;
        for record in std::mem::take(&mut self.records) {
            let (hour, end) = (hour_of(record.arrival_ms), record.offset + 1);
            match segments.last_mut() {
                Some(segment) if segment.hour == hour => {
                    segment.records.push(record);
                    segment.offset_to = end;
                }
                _ => {
                    let (shard, records) = (self.shard, vec![record]);
                    segments.push(Segment { shard, hour, offset_from: begin, offset_to: end, records });
                }
            }
            begin = end;
        }
        match segments.last_mut() {
            Some(last) => last.offset_to = self.next,
            None if self.is_empty() => {}
            // Write an empty segment, because the manifest must record that these offsets were read before Kafka
            // deletes them.
            None => segments.push(Segment {
                shard: self.shard,
                hour: hour_of(now_ms),
                offset_from: self.from,
                offset_to: self.next,
                records: Vec::new(),
            }),
        }
        assert_eq!(segments.iter().map(|s| s.records.len()).sum::<usize>(), records, "cutting loses no record");
        assert!(
            segments.windows(2).all(|pair| pair[0].offset_to == pair[1].offset_from),
            "segments of a shard follow each other without gap or overlap"
        );
        self.from = self.next;
        segments
    }
}

/// The hour that contains an arrival time. An out-of-range time maps to 1970: the broker sets the time, and the file
/// still needs a name.
pub fn hour_of(arrival_ms: UnixMillis) -> DateTime<Utc> {
    i64::try_from(arrival_ms)
        .ok()
        .and_then(DateTime::from_timestamp_millis)
        .filter(|time| time.timestamp() < 253_370_764_800) // The year 9999.
        .and_then(|time| time.duration_trunc(TimeDelta::hours(1)).ok())
        .unwrap_or_default()
}
