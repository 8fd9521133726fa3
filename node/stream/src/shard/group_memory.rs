//! In-memory state that this node's shards of one group share. No I/O.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use clicktally_proto::identity::ids::NodeId;
use parking_lot::Mutex;
use tokio::time::Instant;

use super::ad_table::AdTables;
use super::group_texts::GroupTexts;

/// Maximum time that counting waits for a new member to announce its command level.
const PATIENCE: Duration = Duration::from_secs(10);

#[derive(Debug, Default)]
pub struct GroupMemory {
    pub texts: Arc<GroupTexts>,
    pub ads: Arc<AdTables>,
    /// Held by the shard that sends string ids to the group. The other shards wait for it, because their counts may
    /// need the same string ids.
    pub sending_texts: tokio::sync::Mutex<()>,
    newcomers: Mutex<Newcomers>,
    named: Mutex<BTreeSet<NodeId>>,
}

impl GroupMemory {
    /// Whether to keep waiting for a new member to announce its command level. If not, the group counts in a format
    /// that every build applies.
    pub fn awaits(&self, node: NodeId, now: Instant) -> bool {
        self.newcomers.lock().awaits(node, now)
    }

    /// Whether this is the first time that the group counts in the older form because of this member.
    pub fn is_first_because_of(&self, node: NodeId) -> bool {
        self.named.lock().insert(node)
    }
}

/// The first and the last time that a proposal was refused because of each member.
#[derive(Debug, Default)]
struct Newcomers(BTreeMap<NodeId, (Instant, Instant)>);

impl Newcomers {
    fn awaits(&mut self, node: NodeId, now: Instant) -> bool {
        let (first, last) = self.0.entry(node).or_insert((now, now));
        // The node had announced its level since, and has joined anew.
        if now.duration_since(*last) > PATIENCE {
            *first = now;
        }
        *last = now;
        now.duration_since(*first) < PATIENCE
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_newcomer_is_awaited_for_a_while_each_time_it_joins() {
        let start = Instant::now();
        let mut newcomers = Newcomers::default();
        let mut awaits = |second| newcomers.awaits(4, start + Duration::from_secs(second));
        assert!((0..10).all(&mut awaits));
        assert!(!(10..60).any(&mut awaits), "it does not come");
        assert!(awaits(100));
    }
}
