//! What follows from rows of the manifest.

use std::time::Duration;

use clicktally_archive::manifest::{fault_in, first_missing, gap_between, hours_before, is_before};
use clicktally_archive_file::FileFacts;
use clicktally_database::billing::ManifestFile;

use crate::archive::sample_file::sample_file;

fn file(shard: u16, offset_from: u64, offset_to: u64) -> ManifestFile {
    sample_file(shard, offset_from..offset_to, 0)
}

#[test]
fn what_is_missing_between_two_files_is_named() {
    assert_eq!(gap_between(None, &file(0, 0, 5)), None);
    assert_eq!(gap_between(Some(&file(0, 0, 5)), &file(0, 5, 9)), None);
    assert!(gap_between(Some(&file(0, 0, 5)), &file(0, 6, 9)).unwrap().contains("expected 5"));
    assert!(gap_between(None, &file(0, 1, 5)).unwrap().contains("expected 0"));
}

#[test]
fn a_file_with_other_records_than_its_row_is_named() {
    let facts = |rows, offsets, is_in_order| FileFacts { rows, offsets, is_in_order, ..FileFacts::default() };
    let fault = |facts| fault_in(&facts, &file(0, 5, 9));
    assert_eq!(fault(facts(2, Some(5..=8), true)), None);
    assert!(fault(facts(3, Some(5..=8), true)).unwrap().contains("3 rows"));
    assert!(fault(facts(2, Some(4..=8), true)).unwrap().contains("4..=8"));
    assert!(fault(facts(2, Some(5..=9), true)).unwrap().contains("5..=9"));
    assert!(fault(facts(2, Some(5..=8), false)).unwrap().contains("order"));
}

#[test]
fn the_first_gap_is_named_wherever_it_is() {
    let file = |offset_from, offset_to| sample_file(0, offset_from..offset_to, 0);
    let files = [file(0, 10), file(10, 20), file(30, 40)];
    assert_eq!(first_missing(&files[..2], &(5..20)), None);
    assert_eq!(first_missing(&files, &(5..40)), Some(20..30));
    assert_eq!(first_missing(&files, &(5..25)), Some(20..25));
    assert_eq!(first_missing(&files, &(35..50)), Some(40..50));
    assert_eq!(first_missing(&[], &(5..6)), Some(5..6));
}

const WEEK: Duration = Duration::from_secs(7 * 24 * 3_600);

#[test]
fn files_are_searched_that_came_at_most_a_week_before_one_of_the_day() {
    let day = [sample_file(0, 10..20, 500), sample_file(0, 40..50, 2_000)];
    let is_searched = |offsets, hour| is_before(&sample_file(0, offsets, hour), &day, WEEK);
    assert!(is_searched(0..10, 500 - 168) && !is_searched(0..10, 500 - 169));
    assert!(!is_searched(20..30, 600) && is_searched(30..40, 1_999));
    assert!(!is_searched(50..60, 2_000), "it came later");
    assert!(!is_searched(10..20, 500), "it is one of the day");
    let spans: Vec<(i64, i64)> = hours_before(&day, WEEK)
        .into_iter()
        .map(|hours| (hours.start().timestamp() / 3_600, hours.end().timestamp() / 3_600))
        .collect();
    assert_eq!(spans, [(332, 500), (1_832, 2_000)]);
    let near = [sample_file(0, 0..1, 500), sample_file(1, 0..1, 600)];
    assert_eq!(hours_before(&near, WEEK).len(), 1);
}
