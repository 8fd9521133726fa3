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
