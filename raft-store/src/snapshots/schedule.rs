//! Decides when a group builds a snapshot, and how much log it keeps for a member that receives one. Pure.
//!
//! A snapshot is due once the log has grown by the size of the previous one. So a node writes about as many bytes of
//! snapshots as of log, whatever the size of its state, and a restart replays about as much as it loads.

use std::collections::BTreeMap;

use clicktally_proto::identity::ids::NodeId;

use crate::store_config::SnapshotRules;

/// A transfer holds the log until the leader has built this many further snapshots. A slower member starts again.
const HELD_SNAPSHOTS_MAX: u32 = 6;
/// The log holds two intervals between snapshots. Above this many, old entries of some group keep files alive.
const LOG_INTERVALS_MAX: u64 = 3;
/// About what the log stores for an entry in addition to its command.
const ENTRY_OVERHEAD_BYTES: u64 = 128;

/// What a replica has applied since its newest snapshot, including the replay at its start.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct LogGrowth {
    pub(crate) entries: u64,
    /// Bytes of commands.
    pub(crate) bytes: u64,
    /// Bytes in the log between the two newest snapshots.
    previous_log_bytes: u64,
}

impl LogGrowth {
    /// Begins the interval after a snapshot.
    pub(crate) fn restart(&mut self) {
        *self = LogGrowth { previous_log_bytes: self.log_bytes(), ..LogGrowth::default() };
    }

    fn log_bytes(self) -> u64 {
        self.bytes + self.entries * ENTRY_OVERHEAD_BYTES
    }

    /// `snapshot_bytes`: the size of the newest snapshot, or 0 without one.
    pub(crate) fn needs_snapshot(self, rules: &SnapshotRules, snapshot_bytes: u64) -> bool {
        let is_allowed = self.entries >= rules.every_entries || self.bytes >= rules.every_bytes;
        let is_overdue = self.entries >= rules.every_entries.saturating_mul(rules.stretch_max);
        is_overdue || (is_allowed && self.bytes >= snapshot_bytes)
    }
}

/// The size above which the log that all groups share is compacted. `groups`: the growth of each, and the size of its
/// newest snapshot.
///
/// A group counts with what it really writes between snapshots. The few entries of an idle group are spread over all
/// files, so an allowance for that group would only fill up with the purged entries of busy groups.
pub(crate) fn log_bytes_max(rules: &SnapshotRules, groups: impl Iterator<Item = (LogGrowth, u64)>) -> u64 {
    let intervals = groups.map(|(growth, snapshot_bytes)| {
        growth.log_bytes().max(growth.previous_log_bytes).min(rules.every_bytes).max(snapshot_bytes)
    });
    intervals.fold(0, u64::saturating_add).max(rules.every_bytes).saturating_mul(LOG_INTERVALS_MAX)
}

/// The members that this leader sends a snapshot to, or has sent one to recently.
///
/// Such a member needs the entries after that snapshot. If the leader purged them during the transfer, the member would
/// need the next snapshot, and might never catch up.
#[derive(Debug, Default)]
pub(crate) struct LogHolds(BTreeMap<NodeId, LogHold>);

#[derive(Debug)]
struct LogHold {
    /// The last entry of the snapshot.
    index: u64,
    snapshots_left: u32,
}

impl LogHolds {
    pub(crate) fn transfer_begun(&mut self, node: NodeId, index: u64) {
        self.0.insert(node, LogHold { index, snapshots_left: HELD_SNAPSHOTS_MAX });
    }

    pub(crate) fn snapshot_built(&mut self) {
        self.0.retain(|_, hold| {
            hold.snapshots_left -= 1;
            hold.snapshots_left > 0
        });
    }

    /// Lowers `purgeable` to the last entry that no such member needs. `acknowledged` has every member on a leader,
    /// and none on other nodes.
    pub(crate) fn limit(&self, purgeable: u64, acknowledged: &BTreeMap<NodeId, u64>) -> u64 {
        let unneeded = self.0.iter().filter_map(|(node, hold)| Some(hold.index.max(*acknowledged.get(node)?)));
        unneeded.fold(purgeable, u64::min)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_large_snapshot_delays_the_next_until_the_log_is_as_large_or_has_too_many_entries() {
        let rules =
            SnapshotRules { every_entries: 10, every_bytes: 1_000, stretch_max: 20, ..SnapshotRules::default() };
        let is_due = |entries, bytes, snapshot_bytes| {
            LogGrowth { entries, bytes, previous_log_bytes: 0 }.needs_snapshot(&rules, snapshot_bytes)
        };
        assert!(!is_due(9, 999, 50));
        assert!(is_due(10, 50, 50) && is_due(1, 1_000, 50), "a small state follows the settings");
        assert!(!is_due(199, 4_999, 5_000));
        assert!(is_due(1, 5_000, 5_000) && is_due(200, 0, 5_000));

        let is_due_with = |every_entries| {
            let growth = LogGrowth { entries: every_entries, ..LogGrowth::default() };
            growth.needs_snapshot(&SnapshotRules::configured(every_entries, 1_000), 5_000)
        };
        assert!(is_due_with(4_999) && !is_due_with(5_000), "only a lowered setting holds for a large state");
    }

    #[test]
    fn the_log_is_held_for_a_member_until_it_has_caught_up_left_or_taken_too_long() {
        let mut holds = LogHolds::default();
        holds.transfer_begun(4, 100);
        let limits = [0, 150, 900].map(|index| holds.limit(500, &BTreeMap::from([(2, 7), (4, index)])));
        assert_eq!(limits, [100, 150, 500]);
        assert_eq!(holds.limit(500, &BTreeMap::from([(2, 7)])), 500);
        let receiving = BTreeMap::from([(4, 0)]);
        for _ in 0..HELD_SNAPSHOTS_MAX {
            assert_eq!(holds.limit(500, &receiving), 100);
            holds.snapshot_built();
        }
        assert_eq!(holds.limit(500, &receiving), 500);
    }

    #[test]
    fn idle_groups_hardly_raise_the_limit_of_the_shared_log_and_busy_ones_do() {
        let rules = SnapshotRules::default();
        let idle = LogGrowth { entries: 5_000, bytes: 300_000, previous_log_bytes: 0 };
        let mut busy = LogGrowth { bytes: rules.every_bytes, ..idle };
        busy.restart();
        let intervals_beside = |others| {
            let groups = std::iter::repeat_n((others, 1_000), 15).chain([(busy, 1_000)]);
            log_bytes_max(&rules, groups) / rules.every_bytes
        };
        assert_eq!([idle, busy].map(intervals_beside), [3, 48]);
        assert_eq!(log_bytes_max(&rules, [(idle, 1 << 30)].into_iter()), 3 << 30, "a large state has long intervals");
    }
}
