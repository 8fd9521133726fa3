use std::collections::BTreeMap;

use clicktally_chaos::report_watch::{Row, contradictions};

#[test]
fn a_row_that_is_too_large_torn_or_falling_is_seen() {
    let found = |rows: &[(u64, u64, u64)]| {
        let rows = rows.iter().map(|&(hour, revision, clicks)| Row { hour, revision, clicks }).collect();
        contradictions(&rows, &BTreeMap::from([(1, 9), (2, 9)])).len()
    };
    assert_eq!(found(&[(1, 4, 5), (1, 6, 5), (1, 7, 9), (2, 7, 1)]), 0);
    assert_eq!([found(&[(1, 4, 10)]), found(&[(1, 4, 5), (1, 4, 6)]), found(&[(1, 4, 5), (1, 5, 4)])], [1; 3]);
}
