//! The cluster in few words, for readers that look every second. `GET /v1/cluster` has everything.

use std::cmp::Reverse;

use clicktally_ports::HaltedPart;
use clicktally_proto::identity::ids::NodeId;
use serde::Serialize;
use utoipa::ToSchema;

use crate::cluster::cluster_view::{ClusterView, GroupStatus, MemberStatus, ShardStatus};

/// A larger cluster shows the shards that are furthest behind.
pub const SHARDS_SHOWN_MAX: usize = 256;

#[derive(Debug, Serialize, ToSchema)]
pub struct ClusterHealth {
    /// Every node of the cluster.
    pub nodes: Vec<MemberStatus>,
    pub groups: Vec<GroupHealth>,
    /// In the order of their numbers. If there are more than 256, these are the ones that are furthest behind.
    pub shards: Vec<ShardHealth>,
    pub shards_in_all: usize,
    /// Components of this node that are halted until an operator acts.
    pub halted: Vec<HaltedPart>,
}

#[derive(Debug, Serialize, ToSchema)]
pub struct GroupHealth {
    pub group: u16,
    pub leader: Option<NodeId>,
    pub watermark: String,
    pub staleness_ms: Option<u64>,
}

#[derive(Debug, Serialize, ToSchema)]
pub struct ShardHealth {
    pub shard: u16,
    pub owner: Option<NodeId>,
    /// The node that the owner is handing it to, during a handover.
    pub heir: Option<NodeId>,
    /// Grows with each new owner.
    pub epoch: u64,
    /// Records of the log that no checkpoint holds. Null if the log does not answer in time.
    pub lag_records: Option<u64>,
    pub watermark: String,
}

impl From<ClusterView> for ClusterHealth {
    fn from(view: ClusterView) -> ClusterHealth {
        let shards = view.groups.iter().flat_map(|group| &group.shards).map(ShardHealth::of).collect::<Vec<_>>();
        ClusterHealth {
            nodes: view.nodes,
            groups: view.groups.iter().map(GroupHealth::of).collect(),
            shards_in_all: shards.len(),
            shards: furthest_behind(shards, SHARDS_SHOWN_MAX),
            halted: view.halted,
        }
    }
}

impl GroupHealth {
    fn of(group: &GroupStatus) -> GroupHealth {
        let GroupStatus { group: number, leader, watermark, staleness_ms, .. } = group;
        GroupHealth { group: *number, leader: *leader, watermark: watermark.clone(), staleness_ms: *staleness_ms }
    }
}

impl ShardHealth {
    fn of(status: &ShardStatus) -> ShardHealth {
        ShardHealth {
            shard: status.shard,
            owner: status.owner,
            heir: status.heir,
            epoch: status.epoch,
            lag_records: status.lag_records,
            watermark: status.watermark.clone(),
        }
    }

    /// An unowned shard comes first, then one whose lag is unknown, then the greatest lag.
    fn urgency(&self) -> (bool, u64) {
        (self.owner.is_none(), self.lag_records.unwrap_or(u64::MAX))
    }
}

fn furthest_behind(mut shards: Vec<ShardHealth>, count: usize) -> Vec<ShardHealth> {
    shards.sort_by_key(|shard| (Reverse(shard.urgency()), shard.shard));
    shards.truncate(count);
    shards.sort_by_key(|shard| shard.shard);
    shards
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_large_cluster_shows_the_shards_that_need_a_look() {
        let shard = |shard, owner, lag_records| {
            let watermark = String::new();
            ShardHealth { shard, owner, heir: None, epoch: 1, lag_records, watermark }
        };
        let shards = vec![
            shard(0, Some(1), Some(5)),
            shard(1, Some(1), Some(900)),
            shard(2, None, Some(0)),
            shard(3, Some(2), None),
            shard(4, Some(2), Some(5)),
        ];
        let shown: Vec<u16> = furthest_behind(shards, 4).iter().map(|shard| shard.shard).collect();
        assert_eq!(shown, [0, 1, 2, 3]);
    }
}
