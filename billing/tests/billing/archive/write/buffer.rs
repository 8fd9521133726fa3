//! Records read and not yet archived, per shard; and the rule of when they go.

use std::collections::BTreeMap;
use std::time::Duration;

use clicktally_archive::buffer::{FlushLimits, Repeat, Segment, ShardBuffer};
use clicktally_archive_file::RawRecord;
use clicktally_database::billing::ArchivedStream;
use clicktally_proto::identity::shard_key::ShardId;

fn record(offset: u64, arrival_ms: u64) -> RawRecord {
    RawRecord { offset, arrival_ms, value: vec![0; 10] }
}

const LIMITS: FlushLimits =
    FlushLimits { records_max: 3, bytes_max: 1_000, age_max: Duration::from_secs(5), all_bytes_max: 45 };

fn offsets(segments: &[Segment]) -> Vec<(u64, u64, usize)> {
    segments.iter().map(|segment| (segment.offset_from, segment.offset_to, segment.records.len())).collect()
}

#[test]
fn a_repeat_is_refused() {
    let mut buffer = ShardBuffer::new(ShardId(1), 7);
    buffer.push(record(7, 0), Duration::ZERO).unwrap();
    assert_eq!(buffer.push(record(7, 0), Duration::ZERO), Err(Repeat { due: 8, found: 7 }));
    assert_eq!(buffer.pass_to(7, Duration::ZERO), Err(Repeat { due: 8, found: 7 }));
}

/// The markers of transactions, and aborted records: before, between and behind the readable ones.
#[test]
fn holes_are_archived_with_the_records_around_them() {
    let mut buffer = ShardBuffer::new(ShardId(1), 7);
    buffer.push(record(9, 0), Duration::ZERO).unwrap();
    buffer.push(record(12, 3_600_000), Duration::ZERO).unwrap();
    buffer.pass_to(14, Duration::ZERO).unwrap();
    assert_eq!(offsets(&buffer.take(0)), [(7, 10, 1), (10, 14, 1)]);
    assert!(buffer.is_empty() && buffer.next() == 14);
}

#[test]
fn offsets_without_any_record_are_archived_once_they_are_old() {
    let mut buffer = ShardBuffer::new(ShardId(1), 7);
    buffer.pass_to(7, Duration::ZERO).unwrap();
    assert!(buffer.is_empty() && buffer.take(0).is_empty());
    buffer.pass_to(9, Duration::from_secs(1)).unwrap();
    assert!(!buffer.is_empty() && buffer.is_due(&LIMITS, Duration::from_secs(6)));
    let segments = buffer.take(7_200_000);
    assert_eq!(offsets(&segments), [(7, 9, 0)]);
    assert!(segments[0].file_name(ArchivedStream::Clicks, 0).starts_with("raw/hour=1970-01-01T02/"));
    assert!(buffer.is_empty());
}

#[test]
fn a_file_never_spans_an_hour_and_segments_stay_contiguous() {
    let mut buffer = ShardBuffer::new(ShardId(1), 0);
    for (offset, arrival) in [(0, 3_599_999), (1, 3_600_000), (2, 3_700_000), (3, 7_200_000)] {
        buffer.push(record(offset, arrival), Duration::ZERO).unwrap();
    }
    let segments = buffer.take(0);
    assert_eq!(offsets(&segments), [(0, 1, 1), (1, 3, 2), (3, 4, 1)]);
    assert_eq!(
        segments[1].file_name(ArchivedStream::Clicks, 0),
        "raw/hour=1970-01-01T01/shard=00001/00000000000000000001-00000000000000000003.parquet"
    );
    assert!(
        segments[1].file_name(ArchivedStream::Clicks, 7).starts_with("raw/log=00007/hour=1970-01-01T01/shard=00001/")
    );
    assert!(buffer.is_empty() && buffer.next() == 4);
}

#[test]
fn a_buffer_goes_when_full_or_old_and_not_before() {
    let mut buffer = ShardBuffer::new(ShardId(0), 0);
    assert!(!buffer.is_due(&LIMITS, Duration::from_secs(9)));
    buffer.push(record(0, 0), Duration::from_secs(10)).unwrap();
    assert!(!buffer.is_due(&LIMITS, Duration::from_secs(14)));
    assert!(buffer.is_due(&LIMITS, Duration::from_secs(15)));
    buffer.push(record(1, 0), Duration::from_secs(10)).unwrap();
    buffer.push(record(2, 0), Duration::from_secs(10)).unwrap();
    assert!(buffer.is_due(&LIMITS, Duration::from_secs(10)));
}

#[test]
fn the_oldest_due_buffer_goes_first_and_the_largest_when_all_hold_too_much() {
    let mut buffers = BTreeMap::from([0, 1, 2].map(|shard| (ShardId(shard), ShardBuffer::new(ShardId(shard), 0))));
    let at = Duration::from_secs;
    for (shard, offset, now_s) in [(2, 0, 1), (1, 0, 2), (1, 1, 2), (0, 0, 3)] {
        buffers.get_mut(&ShardId(shard)).unwrap().push(record(offset, 0), at(now_s)).unwrap();
    }
    let wanted = |end: u64| BTreeMap::from([(ShardId(0), end)]);
    assert!(LIMITS.has_room(&buffers));
    assert_eq!([0, 1, 2].map(|end| LIMITS.next_due(&buffers, &wanted(end), at(4))), [None, Some(ShardId(0)), None]);
    assert_eq!(LIMITS.next_due(&buffers, &wanted(1), at(9)), Some(ShardId(2)));
    for smaller in [FlushLimits { all_bytes_max: 39, ..LIMITS }, FlushLimits { records_max: 2, ..LIMITS }] {
        assert!(!smaller.has_room(&buffers));
        assert_eq!(smaller.next_due(&buffers, &wanted(0), at(4)), Some(ShardId(1)));
    }
}

/// Sixteen groups at 500,000 clicks a second for five minutes, scaled down: a byte stands for 1,024.
#[test]
fn the_peak_makes_a_file_a_minute_on_three_nodes_and_ten_a_second_on_one() {
    let files_per_s = |shards: u16| {
        let (records_max, age_max) = (usize::MAX, Duration::from_secs(60));
        let limits = FlushLimits { records_max, bytes_max: 64 << 10, age_max, all_bytes_max: 1 << 20 };
        let mut buffers = BTreeMap::from_iter((0..shards).map(|n| (ShardId(n), ShardBuffer::new(ShardId(n), 0))));
        let mut files = 0;
        for offset in 0..300 {
            let (now, value) = (Duration::from_secs(offset), vec![0; 500_000 / 256 * 165 / 1_024]);
            for buffer in buffers.values_mut() {
                buffer.push(RawRecord { offset, arrival_ms: 0, value: value.clone() }, now).unwrap();
            }
            while let Some(shard) = limits.next_due(&buffers, &BTreeMap::new(), now) {
                files += buffers.get_mut(&shard).unwrap().take(0).len();
            }
        }
        files * 256 / usize::from(shards) / 300
    };
    let (shared, alone) = (files_per_s(6 * 16), files_per_s(16 * 16));
    assert!((3..=4).contains(&shared) && (8..=10).contains(&alone), "{shared} and {alone} files a second");
}

#[test]
fn an_absurd_arrival_still_gets_a_file() {
    let mut buffer = ShardBuffer::new(ShardId(0), 0);
    buffer.push(record(0, u64::MAX), Duration::ZERO).unwrap();
    assert!(buffer.take(0)[0].file_name(ArchivedStream::Clicks, 0).starts_with("raw/hour=1970-01-01T00/"));
}
