use std::sync::atomic::Ordering;

use clicktally_chaos::cluster_client::{ClusterClient, ClusterView};
use clicktally_chaos::recovery::CountingWatch;
use serde_json::json;

fn view(shards: &[(u16, Option<u64>, u64)]) -> ClusterView {
    let shard = |&(shard, owner, committed_offset): &(u16, Option<u64>, u64)| {
        let outcomes = json!({
            "read": 0, "counted": 0, "duplicate": 0, "late": 0, "invalid": 0, "quarantined": 0, "misrouted": 0,
        });
        json!({ "shard": shard, "owner": owner, "epoch": 1, "committed_offset": committed_offset, "outcomes": outcomes })
    };
    let shards: Vec<_> = shards.iter().map(shard).collect();
    serde_json::from_value(json!({ "groups": [{ "leader": 1, "shards": shards }] })).unwrap()
}

#[test]
fn a_shard_counts_on_when_another_node_has_counted_further() {
    let client = ClusterClient::new(Vec::new()).unwrap();
    let watch = CountingWatch::begin(&client, &view(&[(0, Some(1), 5), (1, Some(2), 5), (2, Some(2), 5)]), Some(2));
    assert_eq!(watch.stalled_shards(&view(&[(0, Some(1), 5), (1, Some(2), 9), (2, Some(3), 6)])), [0, 1]);
    watch.back().store(true, Ordering::Relaxed);
    assert_eq!(watch.stalled_shards(&view(&[(0, Some(1), 6), (1, Some(2), 9)])), [2]);
}
