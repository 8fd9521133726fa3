use std::collections::BTreeSet;

use clicktally_chaos::checks::ct13_watermark_honest::{WatermarkClaim, check, check_late, check_monotone};

const CLAIM: WatermarkClaim = WatermarkClaim {
    shard: 3,
    to: 10,
    before_ms: 1_000,
    watermark_ms: 5_000,
    out_of_orderness_ms: 500,
    newest_event_ms: 5_500,
    complete_before_ms: 900,
    complete_to_ms: 950,
    unread_arrival_ms: Some(950),
};

#[test]
fn a_watermark_needs_a_click_or_a_proof() {
    assert_eq!(check(&CLAIM), []);
    assert_eq!(check(&WatermarkClaim { newest_event_ms: 5_499, ..CLAIM }).len(), 1);
    let proven = WatermarkClaim { newest_event_ms: 0, unread_arrival_ms: Some(5_500), ..CLAIM };
    assert_eq!(check(&proven), []);
    assert_eq!(check(&WatermarkClaim { unread_arrival_ms: Some(5_499), ..proven }).len(), 1);
    assert_eq!(check(&WatermarkClaim { complete_to_ms: 951, ..CLAIM }).len(), 1);
}

#[test]
fn what_is_late_is_declared_and_nothing_else() {
    assert_eq!(check_late(&BTreeSet::from([1, 2]), &BTreeSet::from([1, 2])), []);
    assert_eq!(check_late(&BTreeSet::from([1, 2]), &BTreeSet::from([2, 3])).len(), 2);
    assert!(check_monotone("group", 5, 4).is_some() && check_monotone("group", 5, 5).is_none());
}
