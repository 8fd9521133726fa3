//! Which process has which id among the capture nodes without a replica. Pure; the leader of group 0 decides.
//!
//! These nodes share a fixed range of node ids, and lease their worker ids under them. A new lease under an id releases
//! the previous one, so a node that vanishes leaves nothing to clean up.
//!
//! A process mints for [`MINTING_LIFE`] from when it sent its last answered request. Another process gets its id only
//! after one leader has not heard it for twice as long. A new leader counts from its own start, which is later than
//! every request that a previous leader has answered.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::time::Duration;

use clicktally_proto::identity::ids::NodeId;

/// Above the ids that members draw. They take at most half of the worker ids of a region.
pub(crate) const CAPTURE_IDS: RangeInclusive<NodeId> = 10_000_000_001..=10_000_000_064;
pub const MINTING_LIFE: Duration = Duration::from_secs(30 * 60);
const ABANDONED_AFTER: Duration = MINTING_LIFE.saturating_mul(2);
/// The incarnation of an id that no process has.
pub(crate) const FREE: u64 = 0;

/// All times are monotonic.
#[derive(Debug, Default)]
pub(crate) struct CaptureClaims {
    /// The leader's term, and the time of its first claim.
    listening: Option<(u64, Duration)>,
    /// The last claim of each id in that term. It is ahead of replicated state while its lease is proposed.
    heard: BTreeMap<NodeId, (u64, Duration)>,
}

impl CaptureClaims {
    /// Returns the id of the first of `incarnations`, which are a process and the previous one on its disk. `None` if
    /// all ids are in use. `leased`: the usable ids, each with its incarnation in replicated state.
    pub(crate) fn claim(
        &mut self,
        incarnations: [u64; 2],
        leased: &BTreeMap<NodeId, u64>,
        term: u64,
        now: Duration,
    ) -> Option<NodeId> {
        if self.listening.is_none_or(|(known, _)| known != term) {
            *self = CaptureClaims { listening: Some((term, now)), heard: BTreeMap::new() };
        }
        let since = self.listening.map_or(now, |(_, since)| since);
        let holders: Vec<(NodeId, (u64, Duration))> =
            leased.iter().map(|(id, holder)| (*id, self.heard.get(id).copied().unwrap_or((*holder, since)))).collect();
        let held_by = |wanted: u64| holders.iter().find(|(_, (holder, _))| *holder == wanted);
        let abandoned = || holders.iter().find(|(_, (_, at))| now.saturating_sub(*at) >= ABANDONED_AFTER);
        let [own, previous] = incarnations;
        let (id, _) = *held_by(own).or_else(|| held_by(previous)).or_else(|| held_by(FREE)).or_else(abandoned)?;
        self.heard.insert(id, (own, now));
        Some(id)
    }

    /// Call it once the release is committed.
    pub(crate) fn release(&mut self, id: NodeId) {
        self.heard.remove(&id);
    }

    /// How long each process that this leader has heard is silent. One that has abandoned its id is left out.
    pub(crate) fn silences(&self, term: u64, now: Duration) -> Vec<(NodeId, Duration)> {
        if self.listening.is_none_or(|(known, _)| known != term) {
            return Vec::new();
        }
        let silences = self.heard.iter().map(|(id, (_, at))| (*id, now.saturating_sub(*at)));
        silences.filter(|(_, silence)| *silence < ABANDONED_AFTER).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_passes_to_a_stranger_only_after_one_leader_has_missed_its_holder_for_long() {
        let (mut claims, start) = (CaptureClaims::default(), Duration::ZERO);
        let unused = BTreeMap::from([(1, FREE), (2, FREE)]);
        let first = [10, 20, 10, 30].map(|own| claims.claim([own, FREE], &unused, 1, start));
        assert_eq!(first, [Some(1), Some(2), Some(1), None], "before any lease is committed");

        let leased = BTreeMap::from([(1, 10), (2, 20)]);
        assert_eq!(claims.claim([30, FREE], &leased, 2, ABANDONED_AFTER), None, "another leader may have heard them");
        assert_eq!(claims.claim([11, 10], &leased, 2, ABANDONED_AFTER * 2), Some(1), "a restart");
        assert_eq!(claims.claim([30, FREE], &leased, 2, ABANDONED_AFTER * 2), Some(2));
        assert_eq!(claims.claim([20, FREE], &leased, 2, ABANDONED_AFTER * 2), None, "it returns too late");
        assert_eq!(claims.silences(2, ABANDONED_AFTER * 2).len(), 2);
        assert!(claims.silences(2, ABANDONED_AFTER * 3).is_empty());
    }
}
