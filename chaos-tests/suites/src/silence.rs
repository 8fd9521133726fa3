//! Nothing halts in silence: a shard that stands still is reported by some node.

use std::collections::BTreeSet;

use crate::cluster_client::ClusterView;

/// Returns the shards that are behind these ends of the log without a halted part that explains it. `halted`: the names
/// of the parts that nodes report, such as `shard 3`.
pub fn check(view: &ClusterView, ends: &[u64], halted: &BTreeSet<String>) -> Vec<String> {
    let shards = view.shards();
    let behind = (0_u16..).zip(ends).filter_map(|(shard, end)| {
        let committed = shards.get(&shard).map_or(0, |seen| seen.committed_offset);
        (committed < *end && !halted.contains(&format!("shard {shard}"))).then(|| {
            format!("shard {shard} is stalled at offset {committed} of {end}, and no node reports that it has halted")
        })
    });
    behind.collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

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
}
