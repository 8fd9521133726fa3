//! The regions that a group waits for, and the heartbeats and late clicks that checkpoints carry from them.
//!
//! A lease holds its money until every expected region is complete past its end. So leases may end with each of these
//! changes.

use std::collections::BTreeSet;

use clicktally_proto::command::{Outcome, Rejection};
use clicktally_proto::fault::is_broken;
use clicktally_proto::identity::ids::NodeId;
use clicktally_proto::identity::shard_key::ShardId;
use clicktally_proto::money::price_of;
use clicktally_proto::region::{HeartbeatRun, LateClicks, REGIONS_MAX, is_region_name};

use crate::group_state::GroupState;

impl GroupState {
    pub(super) fn expect_regions(&mut self, node: NodeId, names: BTreeSet<String>) -> Result<Outcome, Rejection> {
        if !self.roster.contains(node) {
            return Err(Rejection::UnknownNode(node));
        }
        let all: BTreeSet<&String> = self.regions.expected().chain(&names).collect();
        if all.len() > REGIONS_MAX || !names.iter().all(|name| is_region_name(name)) {
            return Err(Rejection::Limit(format!("{REGIONS_MAX} regions, each with a valid name")));
        }
        Ok(if self.list_regions(node, names) { Outcome::Done } else { Outcome::AlreadyApplied })
    }

    /// Returns whether anything changed.
    pub(super) fn list_regions(&mut self, node: NodeId, names: BTreeSet<String>) -> bool {
        let has_changed = self.regions.list(node, names);
        if has_changed {
            self.escrow.end_leases(self.complete_to_everywhere_ms());
        }
        has_changed
    }

    /// Records the regions' heartbeats, and charges their late clicks by the rule of level 9. Call it after applying the
    /// checkpoint that read them.
    pub(super) fn note_regions(&mut self, shard: ShardId, heartbeats: &[HeartbeatRun], late: &[LateClicks]) {
        let before = self.counted_before();
        for &LateClicks { campaign_id, minute, clicks } in late.iter().filter(|_| !is_broken("region-late-uncharged")) {
            let spend_micros = price_of(clicks, self.catalogue.price_micros(campaign_id)).unwrap_or(i64::MAX);
            self.level_9_charge(campaign_id, minute, clicks, spend_micros, &before);
        }
        heartbeats.iter().for_each(|run| self.regions.note(shard, run));
        // The heartbeats may end further leases. Each call frees a bounded number, so every build must make both calls.
        self.escrow.end_leases(self.complete_to_everywhere_ms());
    }
}

#[cfg(test)]
mod tests {
    use clicktally_proto::checkpoint::{Checkpoint, Epoch, OutcomeCounts};
    use clicktally_proto::codec;
    use clicktally_proto::command::{
        AssignShard, COMMAND_LEVEL, CampaignTerms, Command, GroupSettings, NodeRecord, ShardCheckpoint,
    };
    use clicktally_proto::counts::cell_block::CellBlock;
    use clicktally_proto::event_time::Minute;
    use clicktally_proto::identity::shard_key::GroupId;
    use clicktally_proto::lease::DrawLease;
    use clicktally_proto::region::{Gap, Heartbeat};

    use super::*;
    use crate::snapshot;

    const GROUP: GroupId = GroupId(0);

    fn apply(state: &mut GroupState, command: &Command) -> Outcome {
        state.apply(1, &codec::encode(command).unwrap(), COMMAND_LEVEL).unwrap()
    }

    fn expect(node: NodeId, names: &[&str]) -> Command {
        Command::ExpectRegions { node, secondaries: names.iter().map(|name| (*name).to_owned()).collect() }
    }

    /// Nodes 1 and 2 wait for the region `us`.
    fn primary() -> GroupState {
        let mut state = GroupState::new(GROUP);
        apply(&mut state, &Command::Configure(GroupSettings::new(1, Default::default())));
        for node in [1, 2] {
            let (http_address, peer_address) = (format!("a:{node}"), format!("b:{node}"));
            apply(
                &mut state,
                &Command::RegisterNode(NodeRecord { node, http_address, peer_address, can_aggregate: true }),
            );
            assert_eq!(apply(&mut state, &expect(node, &["us"])), Outcome::Done);
        }
        for shard in ShardId::of_group(GROUP) {
            apply(&mut state, &Command::AssignShard(AssignShard { shard, owner: Some(1), expected_epoch: Epoch(0) }));
        }
        state
    }

    fn run(topic: u64, previous_ms: u64, written_ms: u64) -> Vec<HeartbeatRun> {
        let (region, complete_to_ms) = ("us".to_owned(), written_ms);
        let heartbeat = Heartbeat { region, topic, previous_ms, written_ms, complete_to_ms, ..Heartbeat::default() };
        vec![HeartbeatRun::begin(heartbeat, written_ms + 1)]
    }

    fn idle(shard: ShardId, epoch: u64, complete_to_ms: u64) -> ShardCheckpoint {
        let (epoch, outcomes, cells) = (Epoch(epoch), OutcomeCounts::default(), CellBlock::default());
        ShardCheckpoint::from(Checkpoint {
            shard,
            epoch,
            from: 0,
            to: 0,
            watermark_ms: 0,
            complete_to_ms,
            outcomes,
            cells,
            seen: vec![],
        })
    }

    /// Every shard has read its own log up to this time, and these heartbeats.
    fn read(state: &mut GroupState, epoch: u64, complete_to_ms: u64, heartbeats: &[HeartbeatRun]) {
        for shard in ShardId::of_group(GROUP) {
            let one = ShardCheckpoint { heartbeats: heartbeats.to_vec(), ..idle(shard, epoch, complete_to_ms) };
            apply(state, &Command::Checkpoints(vec![one.into()]));
        }
    }

    #[test]
    fn skipped_heartbeats_and_a_rebuilt_region_leave_gaps_and_repeats_leave_none() {
        let mut state = primary();
        assert_eq!(state.regions_complete_to_ms(), Some(0));
        for (previous_ms, written_ms) in [(0, 10), (10, 20), (0, 10), (10, 20), (0, 25), (25, 30)] {
            read(&mut state, 1, 99, &run(1, previous_ms, written_ms));
        }
        read(&mut state, 7, 99, &run(1, 30, 40));
        assert_eq!(state.complete_to_everywhere_ms(), 30, "a fenced checkpoint brings no heartbeat");
        assert!(state.regions()[0].gaps.is_empty());
        for heartbeats in [run(1, 50, 60), run(1, 60, 70), run(2, 0, 80)] {
            read(&mut state, 1, 99, &heartbeats);
        }
        let gaps = [(30, 60), (70, 80)].map(|(from_ms, to_ms)| Gap { from_ms, to_ms, noticed_ms: to_ms + 1 });
        assert_eq!(state.regions()[0].gaps, gaps);

        let mut bytes = Vec::new();
        snapshot::encode(&codec::encode(&(4_u64, 77_u64)).unwrap(), &state, &mut bytes).unwrap();
        let (_, restored) = snapshot::decode(GROUP, &mut bytes.as_slice(), COMMAND_LEVEL).unwrap();
        assert_eq!((restored.regions(), restored.secondaries_of(2)), (state.regions(), state.secondaries_of(2)));
    }

    #[test]
    fn a_budget_of_level_9_pays_for_late_clicks_only_if_a_region_owed_them() {
        let (mut state, shard) = (primary(), ShardId(3));
        apply(&mut state, &Command::SetCampaign(CampaignTerms::plain(7, 10, 1_000)));
        read(&mut state, 1, 9_000_000, &run(1, 0, 130_000));
        let late = [1, 2, 3].map(|minute| LateClicks { campaign_id: 7, minute: Minute(minute), clicks: minute.into() });
        let late = late.map(|late| late.charge(0)).to_vec();
        assert!(GroupState::new(GROUP).late_clicks(shard, late.clone()).0.is_empty());
        let (owed, _) = state.late_clicks(shard, late);
        apply(
            &mut state,
            &Command::Checkpoints(vec![ShardCheckpoint { late: owed, ..idle(shard, 1, 9_000_000) }.into()]),
        );
        assert_eq!(state.campaign(7).unwrap().spend_micros, 50);
    }

    #[test]
    fn leases_wait_for_a_region_until_no_node_lists_it() {
        let mut state = primary();
        apply(&mut state, &Command::SetCampaign(CampaignTerms::plain(7, 1, 100)));
        let draw = |key, log_now_ms| {
            Command::DrawLease(DrawLease {
                campaign_id: 7,
                amount_micros: 9,
                life_ms: 5_000,
                key,
                secret: 9,
                log_now_ms,
            })
        };
        read(&mut state, 1, 20_000, &run(1, 0, 19_000));
        assert!(matches!(apply(&mut state, &draw(1, 20_000)), Outcome::LeaseDrawn { .. }));
        read(&mut state, 1, 60_000, &[]);
        assert_eq!(
            apply(&mut state, &draw(2, 60_000)),
            Outcome::Rejected(Rejection::CountingBehind { behind_ms: 41_000 })
        );
        apply(&mut state, &expect(1, &[]));
        assert_eq!(state.leased_micros(7), 9, "its clicks may wait in the region");
        apply(&mut state, &Command::RemoveNode(2));
        assert_eq!((state.leased_micros(7), state.regions_complete_to_ms()), (0, None));
    }
}
