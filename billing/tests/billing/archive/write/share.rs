//! Divides the Raft groups among the archivers of clicks.

use clicktally_archive::due_groups;
use clicktally_database::billing::archivers::Archivers;
use clicktally_proto::identity::shard_key::{GroupId, Partitioner};

#[test]
fn shares_cover_each_group_once_and_differ_by_at_most_one() {
    let partitioner = Partitioner::new(16);
    for count in 1..=20 {
        let share = |rank| due_groups(&Archivers { count, rank, taken: Vec::new() }, partitioner);
        let mut all = Vec::from_iter((0..count).flat_map(share));
        all.sort();
        assert_eq!(all, Vec::from_iter((0..16).map(GroupId)));
        assert!((0..count).all(|rank| share(rank).len() as u64 <= 16_u64.div_ceil(count)));
    }
    let handing_over = Archivers { count: 8, rank: 1, taken: vec![GroupId(1), GroupId(2)] };
    assert_eq!(due_groups(&handing_over, partitioner), [GroupId(9)]);
}
