//! Merges the small files of an hour that is over (docs/decisions/068-compaction.md).

use std::ops::Range;

use clicktally_archive::{closed_hours, merge_groups};

use crate::archive::sample_file::sample_file;

/// Each file has 100 bytes.
fn spans(files: &[(u16, Range<u64>, i64)], bytes_max: u64) -> Vec<(u64, u64)> {
    let files = files.iter().map(|(shard, offsets, hour)| sample_file(*shard, offsets.clone(), *hour)).collect();
    merge_groups(files, bytes_max)
        .iter()
        .map(|group| (group[0].offset_from, group[group.len() - 1].offset_to))
        .collect()
}

#[test]
fn a_group_ends_with_its_hour_its_shard_its_size_and_at_a_file_that_a_run_has_read() {
    let five: Vec<_> = (0..5).map(|offset| (0, offset..offset + 1, 7)).collect();
    assert_eq!(spans(&five, 500), [(0, 5)]);
    assert_eq!(spans(&five, 299), [(0, 2), (2, 4)]);
    assert_eq!(spans(&five, 199), []);
    assert_eq!(spans(&[(0, 0..1, 7), (0, 1..2, 8), (0, 2..3, 8), (1, 3..4, 8)], 500), [(1, 3)]);
    assert_eq!(spans(&[(0, 0..1, 7), (0, 2..3, 7), (0, 3..4, 7)], 500), [(2, 4)]);
}

#[test]
fn an_hour_is_merged_ten_minutes_after_its_end() {
    let hour = sample_file(0, 0..1, 500_000).hour;
    let is_merged = |minutes: u64| closed_hours((500_000 * 60 + minutes) * 60_000).unwrap().contains(&hour);
    assert_eq!([59, 70, 71].map(is_merged), [false, false, true]);
}
