use std::time::Duration;

use clicktally_proto::identity::shard_key::GroupId;
use clicktally_simulation::nodes::committed::{Committed, RISES_MAX};

#[test]
fn a_group_has_its_own_past_and_what_is_forgotten_accuses_nobody() {
    let (one, other, at) = (GroupId(0), GroupId(1), Duration::from_millis);
    let mut committed = Committed::default();
    committed.note(one, at(10), 5);
    committed.note(one, at(20), 3);
    committed.note(one, at(30), 8);
    assert_eq!((committed.index(one), committed.index(other)), (8, 0));
    assert_eq!([5, 10, 29, 30].map(|ms| committed.index_at(one, at(ms))), [0, 5, 5, 8]);
    (0..RISES_MAX as u64).for_each(|n| committed.note(one, at(40 + n), 9 + n));
    assert_eq!(committed.index_at(one, at(30)), 0);
}
