use clicktally_chaos::checks::ct19_log_reaches_back::SnapshotReach;

#[test]
fn a_log_forgotten_up_to_the_newest_snapshot_is_seen() {
    let mut reach = SnapshotReach::default();
    assert!(reach.check(1).is_some());
    reach.built(10);
    assert!(reach.check(10).is_some());
    reach.built(20);
    reach.built(20);
    assert!(reach.check(10).is_none() && reach.check(11).is_some());
    reach.received(15);
    assert!(reach.check(15).is_none() && reach.check(16).is_some());
    reach.received(30);
    assert!(reach.check(30).is_none() && reach.check(31).is_some());
}
