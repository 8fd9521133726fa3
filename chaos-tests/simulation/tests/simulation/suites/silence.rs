use std::collections::BTreeSet;

use clicktally_chaos::cluster_client::ClusterView;
use clicktally_chaos::silence::check;
use serde_json::json;

#[test]
fn a_halted_shard_is_excused_only_by_its_own_report() {
    let shard = |shard: u16, offset: u64| {
        let outcomes = json!({
            "read": 0, "counted": 0, "duplicate": 0, "late": 0, "invalid": 0, "quarantined": 0, "misrouted": 0,
        });
        json!({ "shard": shard, "owner": 1, "epoch": 1, "committed_offset": offset, "outcomes": outcomes })
    };
    let groups = json!({ "groups": [{ "leader": 1, "shards": [shard(0, 9), shard(1, 5), shard(2, 5)] }] });
    let view: ClusterView = serde_json::from_value(groups).unwrap();
    let found = check(&view, &[9, 9, 9], &BTreeSet::from(["shard 1".to_owned()]));
    assert!(found.len() == 1 && found[0].starts_with("shard 2 "), "{found:?}");
}
