use clicktally_chaos_tests::failover::probe::ProbeClicks;
use clicktally_proto::identity::shard_key::{Partitioner, SALTS, ShardId};

#[test]
fn every_probe_is_for_its_shard_and_no_two_are_alike() {
    let mut probe = ProbeClicks::new(3);
    let mut ids = std::collections::BTreeSet::new();
    for shard in (0..3 * SALTS).chain(0..3).map(ShardId) {
        let click = probe.click_for(shard);
        assert_eq!(Partitioner::new(3).shard(click.campaign_id, click.id()), shard);
        assert!(ids.insert(click.click_id));
    }
}
