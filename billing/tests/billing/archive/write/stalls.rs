//! Finds the shard that has waited longest for a file.

use std::collections::BTreeMap;
use std::time::Duration;

use clicktally_archive::Stalls;
use clicktally_proto::identity::shard_key::ShardId;

#[test]
fn a_shard_without_files_shows_while_another_advances_and_an_idle_one_does_not() {
    let mut stalls = Stalls::default();
    let offsets = |offsets: [u64; 2]| BTreeMap::from([(ShardId(0), offsets[0]), (ShardId(16), offsets[1])]);
    let mut look = |archived: [u64; 2], ends: [u64; 2], now_s: u64| {
        stalls.observe(&offsets(archived), &offsets(ends), Duration::from_secs(now_s)).as_secs()
    };
    assert_eq!(look([1, 5], [2, 5], 0), 0);
    assert_eq!(look([2, 5], [3, 6], 100), 0);
    assert_eq!(look([3, 5], [4, 7], 160), 60);
    assert_eq!(look([4, 6], [4, 7], 220), 0);
}
