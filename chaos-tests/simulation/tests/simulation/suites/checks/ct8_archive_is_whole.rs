use std::collections::BTreeMap;

use clicktally_chaos::checks::ct8_archive_is_whole::{ArchiveFacts, check};

#[test]
fn a_short_shard_a_break_and_a_lost_click_are_seen() {
    let whole = ArchiveFacts {
        archived_to: BTreeMap::from([(0, 7), (1, 9)]),
        breaks: 0,
        archived_clicks: 16,
        archived_malformed: 0,
        end_offsets: vec![7, 9],
        log_clicks: 16,
        log_malformed: 0,
    };
    assert!(check(&whole).is_empty());
    let broken = ArchiveFacts { end_offsets: vec![7, 10], breaks: 1, log_clicks: 17, ..whole };
    assert_eq!(check(&broken).len(), 3);
}
