//! Which peers have stopped answering, so that the log says it once and not for each call.

use std::collections::BTreeMap;
use std::time::Duration;

use clicktally_proto::identity::ids::NodeId;

/// A busy peer misses single deadlines.
const FAILING_FOR: Duration = Duration::from_secs(2);

#[derive(Debug, Default)]
pub(super) struct Reachability {
    /// Since when every call has failed, and whether that was reported.
    failing: BTreeMap<NodeId, (Duration, bool)>,
}

impl Reachability {
    /// Takes the outcome of a call. Returns true if the peer is now known to be gone, or to be back.
    pub(super) fn has_changed(&mut self, peer: NodeId, is_answered: bool, now: Duration) -> bool {
        if is_answered {
            return self.failing.remove(&peer).is_some_and(|(_, is_reported)| is_reported);
        }
        let (since, is_reported) = self.failing.entry(peer).or_insert((now, false));
        now.saturating_sub(*since) >= FAILING_FOR && !std::mem::replace(is_reported, true)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_dead_peer_is_reported_once_and_so_is_its_return() {
        let mut peers = Reachability::default();
        let is_answered = |second: u64| !(second == 1 || (5..60).contains(&second));
        let changes = (0..70).filter(|second| peers.has_changed(3, is_answered(*second), Duration::from_secs(*second)));
        assert_eq!(changes.collect::<Vec<_>>(), [7, 60]);
    }
}
