//! Reads one shard for the archiver in bounded pieces, and lets it rest after an error.

use std::time::Duration;

use clicktally_archive::cursor::{READ_BYTES_MAX, READ_RECORDS_MAX, REOPEN_PAUSE, ShardCursor};
use clicktally_proto::click_log::{LogError, LogRecord, ShardReader};
use clicktally_proto::identity::shard_key::ShardId;

/// A partition without an end, whose records are all alike.
struct Backlog {
    record: Vec<u8>,
    next: u64,
}

impl ShardReader for Backlog {
    fn drain(&mut self, records_max: usize, take: &mut dyn FnMut(LogRecord<'_>)) -> Result<usize, LogError> {
        for _ in 0..records_max {
            take(LogRecord { offset: self.next, arrival_ms: 1, value: &self.record });
            self.next += 1;
        }
        Ok(records_max)
    }

    fn position(&self) -> u64 {
        self.next
    }
}

#[test]
fn what_waits_for_the_archiver_is_bounded_by_bytes_as_well_as_by_records() {
    for (bytes, records) in [(10, READ_RECORDS_MAX), (READ_BYTES_MAX / 4, 4), (4 * READ_BYTES_MAX, 1)] {
        let open = move |_, next| Ok(Box::new(Backlog { record: vec![0; bytes], next }) as Box<dyn ShardReader>);
        let read = ShardCursor::new(ShardId(0), 0).read(&open, Duration::ZERO).unwrap().unwrap();
        assert_eq!((read.records.len(), read.next), (records, records as u64));
    }
}

fn damaged(shard: ShardId, offset: u64) -> Result<Box<dyn ShardReader>, LogError> {
    Err(LogError::Damaged { shard, offset, detail: "a wrong checksum".to_owned() })
}

fn whole(_: ShardId, next: u64) -> Result<Box<dyn ShardReader>, LogError> {
    Ok(Box::new(Backlog { record: vec![0], next }))
}

#[test]
fn an_unreadable_shard_rests_repeats_its_error_and_resumes_at_its_offset() {
    let mut cursor = ShardCursor::new(ShardId(0), 7);
    assert!(cursor.read(&damaged, Duration::ZERO).is_err());
    assert!(cursor.read(&damaged, REOPEN_PAUSE / 2).unwrap().is_none());
    assert!(cursor.read(&damaged, REOPEN_PAUSE).is_err());
    assert_eq!(cursor.read(&whole, REOPEN_PAUSE * 2).unwrap().unwrap().records[0].offset, 7);
}
