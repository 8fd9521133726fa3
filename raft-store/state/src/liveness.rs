//! The contents of heartbeats: the facts by which placement and leadership decide. The table that receives
//! heartbeats, and the clock it needs, are in `raft-store/src/peers/heartbeats.rs`.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use clicktally_proto::identity::ids::NodeId;
use clicktally_proto::identity::shard_key::ShardId;
use serde::{Deserialize, Serialize};

/// The liveness message that every node sends to every other node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Heartbeat {
    pub node: NodeId,
    /// Identifies this run of the node, and changes with each restart.
    pub incarnation: u64,
    /// Whether the node may own shards.
    pub accepts_shards: bool,
    /// Whether the node is shutting down gracefully. Its shards and leaderships must move at once.
    pub is_leaving: bool,
    /// The number of counting threads, by which its load is divided. At least 1.
    pub threads: u16,
    /// The loads of the shards that it has owned long enough to measure.
    pub loads: Vec<(ShardId, ShardLoad)>,
}

/// What a shard costs its owner.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShardLoad {
    /// Clicks read a second, smoothed over some seconds.
    pub clicks_per_s: u64,
    /// Clicks that wait in the log, estimated from the number of waiting records.
    pub lag_clicks: u64,
}

/// A copy of the heartbeat table, with the age of each entry.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct HeartbeatView {
    /// How long this node has listened without interruption.
    pub listening_for: Duration,
    pub nodes: BTreeMap<NodeId, HeardNode>,
    /// The load of each shard, as its present or last owner reported it.
    pub loads: BTreeMap<ShardId, ShardLoad>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HeardNode {
    pub silent_for: Duration,
    pub heartbeat: Heartbeat,
}

impl HeartbeatView {
    /// The nodes heard within `lease`.
    pub fn live(&self, lease: Duration) -> impl Iterator<Item = (NodeId, &Heartbeat)> {
        self.nodes
            .iter()
            .filter(move |(_, heard)| heard.silent_for < lease)
            .map(|(&node, heard)| (node, &heard.heartbeat))
    }

    /// Whether more than half of the voters were heard within `time`. A node hears its own heartbeats, too.
    pub fn hears_majority(&self, voters: &BTreeSet<NodeId>, time: Duration) -> bool {
        2 * self.live(time).filter(|(node, _)| voters.contains(node)).count() > voters.len()
    }

    /// For how long no lease of these nodes can end. Zero if one of them is leaving or late, or this node has only just
    /// begun to listen.
    pub fn calm_for(&self, nodes: impl Iterator<Item = NodeId>, lease: Duration) -> Duration {
        let left_of = |node| {
            let heard =
                self.nodes.get(&node).filter(|heard| !heard.heartbeat.is_leaving && heard.silent_for < lease / 2);
            heard.map_or(Duration::ZERO, |heard| lease.saturating_sub(heard.silent_for))
        };
        nodes.map(left_of).min().filter(|_| self.has_listened(2 * lease)).unwrap_or_default()
    }

    /// Whether this node has listened long enough to declare another one dead after `lease`.
    pub fn has_listened(&self, lease: Duration) -> bool {
        self.listening_for >= lease
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_calm_ends_no_later_than_a_lease_can() {
        let ms = Duration::from_millis;
        let heard = |node, silent_ms, is_leaving| {
            let heartbeat =
                Heartbeat { node, incarnation: 1, accepts_shards: true, is_leaving, threads: 1, loads: Vec::new() };
            (node, HeardNode { silent_for: ms(silent_ms), heartbeat })
        };
        let nodes = [heard(1, 0, false), heard(2, 400, false), heard(3, 500, false), heard(4, 0, true)].into();
        let view = HeartbeatView { listening_for: ms(2_000), nodes, loads: BTreeMap::new() };
        let calm_ms = [2, 3, 4, 5].map(|other| view.calm_for([1, other].into_iter(), ms(1_000)).as_millis());
        assert_eq!(calm_ms, [600, 0, 0, 0]);
    }
}
