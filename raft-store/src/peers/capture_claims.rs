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
/// A node that fell silent with clicks in its spool is reported for so long, so that an operator recovers its disk.
const STRANDED_REPORTED_FOR: Duration = Duration::from_secs(7 * 24 * 3_600);
/// A running node repeats well within this time that its clicks wait.
const ANNOUNCEMENT_LIFE: Duration = Duration::from_secs(5);
/// The incarnation of an id that no process has.
pub(crate) const FREE: u64 = 0;

/// All times are monotonic.
#[derive(Debug, Default)]
pub(crate) struct CaptureClaims {
    /// The leader's term, and the time of its first claim.
    listening: Option<(u64, Duration)>,
    /// The last claim of each id in that term. It is ahead of replicated state while its lease is proposed.
    heard: BTreeMap<NodeId, (u64, Duration)>,
    /// When each id last announced that its clicks wait for Kafka. Every member hears that, so the next leader knows.
    unwritten: BTreeMap<NodeId, Duration>,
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
            self.listening = Some((term, now));
            self.heard.clear();
        }
        let since = self.listening.map_or(now, |(_, since)| since);
        let holders: Vec<(NodeId, (u64, Duration))> =
            leased.iter().map(|(id, holder)| (*id, self.heard.get(id).copied().unwrap_or((*holder, since)))).collect();
        let held_by = |wanted: u64| holders.iter().find(|(_, (holder, _))| *holder == wanted);
        let abandoned = || holders.iter().find(|(_, (_, at))| now.saturating_sub(*at) >= ABANDONED_AFTER);
        let [own, previous] = incarnations;
        let (id, _) = *held_by(own).or_else(|| held_by(previous)).or_else(|| held_by(FREE)).or_else(abandoned)?;
        self.heard.insert(id, (own, now));
        self.unwritten.retain(|other, at| *other != id || now.saturating_sub(*at) < ANNOUNCEMENT_LIFE);
        Some(id)
    }

    /// Notes how long the clicks of a node have waited for Kafka. Zero: they are all written.
    pub(crate) fn note_unwritten(&mut self, id: NodeId, waited: Duration, now: Duration) {
        if waited.is_zero() {
            self.unwritten.remove(&id);
        } else if CAPTURE_IDS.contains(&id) {
            self.unwritten.insert(id, now);
        }
    }

    /// Call it once the release is committed.
    pub(crate) fn release(&mut self, id: NodeId) {
        self.heard.remove(&id);
    }

    /// How long each process is silent, for the leader of `term`. A process that has abandoned its id is left out,
    /// unless it had unwritten clicks. `leased`: the ids that a process holds in replicated state.
    pub(crate) fn silences(&self, leased: &[NodeId], term: u64, now: Duration) -> BTreeMap<NodeId, Duration> {
        let silence = |id, at, limit| Some((id, now.saturating_sub(at))).filter(|(_, silence)| *silence < limit);
        let stranded = leased.iter().filter_map(|id| silence(*id, *self.unwritten.get(id)?, STRANDED_REPORTED_FOR));
        let mut silences = BTreeMap::from_iter(stranded);
        if self.listening.is_some_and(|(known, _)| known == term) {
            silences.extend(self.heard.iter().filter_map(|(id, (_, at))| silence(*id, *at, ABANDONED_AFTER)));
        }
        silences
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
        assert_eq!(claims.silences(&[1, 2], 2, ABANDONED_AFTER * 2).len(), 2);
        assert!(claims.silences(&[1, 2], 2, ABANDONED_AFTER * 3).is_empty());
    }

    #[test]
    fn a_node_that_vanished_with_unwritten_clicks_is_missed_until_it_returns() {
        let ids = [0, 1].map(|number| CAPTURE_IDS.start() + number);
        let [stranded, drained] = ids;
        let mut claims = CaptureClaims::default();
        for (id, waited_s) in [(stranded, 3), (drained, 3), (drained, 0)] {
            claims.note_unwritten(id, Duration::from_secs(waited_s), Duration::ZERO);
        }
        let later = ABANDONED_AFTER * 24;
        assert_eq!(claims.silences(&ids, 2, later), BTreeMap::from([(stranded, later)]), "also by a new leader");
        assert!(claims.silences(&[drained], 2, later).is_empty(), "it has left in order");
        assert!(claims.silences(&ids, 2, STRANDED_REPORTED_FOR).is_empty());
        assert_eq!(claims.claim([11, 10], &BTreeMap::from([(stranded, 10)]), 2, later), Some(stranded));
        assert!(claims.silences(&ids, 2, later + ABANDONED_AFTER).is_empty());
    }
}
