use std::collections::BTreeMap;

use clicktally_chaos::checks::ct10_read_once::{check_outcomes, check_shard};
use clicktally_chaos::cluster_client::OutcomesView;

#[test]
fn a_skipped_record_and_a_click_without_an_outcome_are_seen() {
    let whole = OutcomesView { read: 10, counted: 7, duplicate: 1, late: 1, invalid: 1, ..OutcomesView::default() };
    let in_log = BTreeMap::from([(3, 10)]);
    assert!(check_shard(3, &whole, &in_log).is_empty());
    assert_eq!(check_shard(3, &OutcomesView { read: 9, counted: 6, ..whole }, &in_log).len(), 1);
    assert_eq!(check_shard(3, &OutcomesView { counted: 6, ..whole }, &in_log).len(), 1);
    assert_eq!(check_outcomes(3, &whole, &whole), None);
    assert!(check_outcomes(3, &OutcomesView { late: 0, duplicate: 2, ..whole }, &whole).is_some());
}
