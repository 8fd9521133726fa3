//! Exactly-once in one place: offsets advance and deltas merge in the same entry, or neither does.
//!
//! 1. A proposer whose epoch is not the assigned one is fenced: a zombie can never count.
//! 2. A range that is already applied, with the same proofs, is a retry: harmless. If the range was applied with a
//!    different watermark or completeness, a previous incarnation of this owner committed it. The proposer relies on a
//!    proof of emptiness that was never committed, and must start again from what was committed.
//! 3. A range that does not begin at the committed offset is a gap or an overlap: it is refused with the offset
//!    expected.
//! 4. Everything is checked before anything changes.

use std::sync::Arc;

use clicktally_proto::checkpoint::Checkpoint;
use clicktally_proto::command::{Outcome, Rejection, ShardCheckpoint};
use clicktally_proto::fault::is_broken;
use clicktally_proto::identity::seen_ids::SeenBlock;
use clicktally_proto::identity::shard_key::ShardId;
use clicktally_proto::money::price_of;
use clicktally_proto::signed_price::click_price;

use super::priced_runs::PricedRun;
use crate::group_state::GroupState;
use crate::shards::ShardEntry;
use crate::windows::cell_runs::MergeAllowance;

impl GroupState {
    pub(super) fn apply_checkpoints(&mut self, index: u64, checkpoints: Vec<Arc<ShardCheckpoint>>) -> Outcome {
        let mut allowance = MergeAllowance::of_an_apply();
        let apply = |one| self.apply_shard_checkpoint(index, one, &mut allowance).unwrap_or_else(Outcome::Rejected);
        let outcomes = checkpoints.into_iter().map(Arc::unwrap_or_clone).map(apply).collect();
        self.windows.merge_fired(&mut allowance);
        Outcome::Each(outcomes)
    }

    pub(super) fn apply_lone_checkpoint(&mut self, index: u64, one: ShardCheckpoint) -> Result<Outcome, Rejection> {
        self.apply_shard_checkpoint(index, one, &mut MergeAllowance::of_an_apply())
    }

    fn apply_shard_checkpoint(
        &mut self,
        index: u64,
        ShardCheckpoint { mut checkpoint, charges, signed, heartbeats, mut late, mut late_charges }: ShardCheckpoint,
        allowance: &mut MergeAllowance,
    ) -> Result<Outcome, Rejection> {
        let shard = checkpoint.shard;
        let entry = self.shards.get(shard).ok_or(Rejection::ForeignShard(shard))?;
        if let Some(answer) = answer_without_applying(entry, &checkpoint)? {
            return Ok(answer);
        }
        allowance.begin_checkpoint(checkpoint.cells.is_compact());
        let runs = self.priced_runs(index, std::mem::take(&mut checkpoint.cells), &signed.cells)?;
        let cell_bytes = runs.iter().map(|priced| priced.run.bytes()).sum();
        self.make_room(shard, cell_bytes, &checkpoint.seen, allowance)?;

        // Validation ends here. Nothing below may reject, because a rejected command must change nothing.
        let before = self.counted_before();
        for PricedRun { minute, run, campaigns } in runs {
            for spend in &campaigns {
                if self.hands_over_days() {
                    self.charge((shard, checkpoint.from), minute, spend, before.complete_to_ms);
                } else {
                    self.level_9_charge(spend.campaign_id, minute, spend.clicks, spend.spend_micros, &before);
                }
            }
            if self.windows.add(minute, run, allowance) {
                self.publication.revised(index);
            }
        }
        if self.hands_over_days() {
            // The shard may have cut its checkpoint just before the first hand-over.
            late_charges.extend(late.drain(..).map(|late| late.charge(checkpoint.from)));
            self.charge_late(shard, &late_charges, checkpoint.complete_to_ms);
        }
        let signed_charges = signed.charges.iter().map(|(charge, price)| (charge, Some(*price)));
        for (charge, signed) in charges.iter().map(|charge| (charge, None)).chain(signed_charges) {
            let signed = signed.filter(|_| !is_broken("lease-at-full-price"));
            let price = click_price(signed, self.catalogue.price_micros(charge.lease.campaign_id));
            self.escrow.charge(&charge.lease, price_of(charge.clicks, price).unwrap_or(i64::MAX));
        }
        if let Some(entry) = self.shards.get_mut(shard) {
            advance(entry, &checkpoint);
        }
        self.remember(shard, checkpoint.seen);
        self.advance_watermark(index);
        self.escrow.end_leases(self.complete_to_everywhere_ms());
        if !(heartbeats.is_empty() && late.is_empty()) {
            self.note_regions(shard, &heartbeats, &late);
        }
        Ok(Outcome::Done)
    }

    /// Adds the click ids that a checkpoint counted. Evicts the ids of minutes that are final for this shard: it counts
    /// no more clicks of those minutes, even if the group's watermark is behind.
    fn remember(&mut self, shard: ShardId, blocks: Vec<SeenBlock>) {
        blocks.into_iter().for_each(|block| self.seen.add(shard, Arc::new(block)));
        let rules = self.event_time();
        let watermark_ms = self.shard(shard).map_or(0, |entry| entry.watermark_ms);
        self.seen.forget(shard, |minute| rules.is_final(minute, watermark_ms));
    }
}

/// The answer to a checkpoint that must not change the state; `None` if it may be applied.
fn answer_without_applying(entry: &ShardEntry, checkpoint: &Checkpoint) -> Result<Option<Outcome>, Rejection> {
    let is_fenced = checkpoint.epoch != entry.epoch || entry.owner.is_none();
    if is_fenced && !is_broken("epoch-unchecked") {
        return Ok(Some(Outcome::Fenced { current: entry.epoch }));
    }
    let (from, to) = (checkpoint.from, checkpoint.to);
    if to < from {
        return Err(Rejection::OffsetsBackwards);
    }
    if !is_broken("offset") {
        let proofs = (checkpoint.watermark_ms, checkpoint.complete_to_ms);
        let is_as_proposed = proofs == (entry.watermark_ms, entry.complete_to_ms);
        if to > from && entry.last_range == Some((from, to)) && is_as_proposed {
            return Ok(Some(Outcome::AlreadyApplied));
        }
        if from != entry.committed_offset {
            return Ok(Some(Outcome::OffsetGap { expected: entry.committed_offset }));
        }
    }
    if checkpoint.outcomes.is_conserved() { Ok(None) } else { Err(Rejection::NotConserved) }
}

/// Moves a shard to the end of a checkpoint.
fn advance(entry: &mut ShardEntry, checkpoint: &Checkpoint) {
    let (from, to) = (checkpoint.from, checkpoint.to);
    if to > from {
        entry.last_range = Some((from, to));
    }
    entry.committed_offset = to;
    entry.watermark_ms = entry.watermark_ms.max(checkpoint.watermark_ms);
    if is_broken("watermark-goes-back") {
        entry.watermark_ms = checkpoint.watermark_ms;
    }
    entry.complete_to_ms = entry.complete_to_ms.max(checkpoint.complete_to_ms);
    entry.outcomes.add(&checkpoint.outcomes);
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use clicktally_proto::checkpoint::{Epoch, OutcomeCounts};
    use clicktally_proto::codec;
    use clicktally_proto::command::{AssignShard, COMMAND_LEVEL, CampaignTerms, Command, GroupSettings, NodeRecord};
    use clicktally_proto::counts::cell_block::CellBlock;
    use clicktally_proto::counts::cell_counts::{CellDelta, CellKey, Counts};
    use clicktally_proto::counts::user_mark::UserMark;
    use clicktally_proto::counts::window_count::WindowState;
    use clicktally_proto::event_time::{EventTimeRules, Minute, WINDOW_MS};
    use clicktally_proto::identity::ids::ClickId;
    use clicktally_proto::identity::seen_ids::SeenBlock;
    use clicktally_proto::identity::shard_key::{GroupId, Place, ShardId};
    use clicktally_proto::signed_price::{SignedCell, SignedClicks, SignedPrice};
    use proptest::prelude::*;

    use super::*;
    use crate::limits::CELL_BYTES;

    const RULES: EventTimeRules = EventTimeRules {
        out_of_orderness_ms: 5_000,
        allowed_lateness_ms: 2 * WINDOW_MS,
        retain_final_ms: WINDOW_MS,
        max_ahead_ms: 300_000,
    };

    struct Replica {
        state: GroupState,
        index: u64,
    }

    impl Replica {
        fn new() -> Replica {
            let mut replica = Replica { state: GroupState::new(GroupId(0)), index: 0 };
            replica.apply(&Command::Configure(GroupSettings::new(1, RULES)));
            replica.apply(&Command::RegisterNode(NodeRecord {
                node: 1,
                http_address: "a".into(),
                peer_address: "b".into(),
                can_aggregate: true,
            }));
            for shard in ShardId::of_group(GroupId(0)) {
                let assignment = AssignShard { shard, owner: Some(1), expected_epoch: Epoch(0) };
                assert_eq!(replica.apply(&Command::AssignShard(assignment)), Outcome::Assigned { epoch: Epoch(1) });
            }
            replica
        }

        fn apply(&mut self, command: &Command) -> Outcome {
            self.index += 1;
            self.state.apply(self.index, &codec::encode(command).unwrap(), COMMAND_LEVEL).unwrap()
        }
    }

    fn checkpoint(shard: u16, from: u64, to: u64, minute: u32, watermark_ms: u64) -> Checkpoint {
        let clicks = to - from;
        let key = CellKey::plain(Minute(minute), 3, 4);
        let mut counts = Counts { clicks, ..Counts::default() };
        for offset in from..to {
            // Some of them again and again, in every shard.
            UserMark::of((offset % 150).to_string().as_bytes()).into_iter().for_each(|user| counts.users.insert(user));
            counts.costs.add(10);
        }
        let mut cells = vec![CellDelta { key, counts }];
        if clicks == 0 {
            cells.clear();
        }
        let mut ids: Vec<Place> = (from..to).map(|n| Place::of(ClickId(n + 1))).collect();
        let seen = if ids.is_empty() { vec![] } else { vec![SeenBlock::pack(Minute(minute), &mut ids)] };
        Checkpoint {
            shard: ShardId(shard),
            epoch: Epoch(1),
            from,
            to,
            watermark_ms,
            complete_to_ms: 0,
            outcomes: OutcomeCounts { read: clicks, counted: clicks, ..OutcomeCounts::default() },
            cells: CellBlock::pack(&mut cells),
            seen,
        }
    }

    fn clicks(state: &GroupState) -> u64 {
        state.windows().values().flat_map(|w| w.cells()).map(|(_, cell)| cell.clicks()).sum()
    }

    fn encoded(state: &GroupState) -> Vec<u8> {
        let mut bytes = Vec::new();
        state.freeze().write_to(&mut bytes).unwrap();
        bytes
    }

    #[test]
    fn signed_prices_lower_the_spend_and_those_of_missing_clicks_change_nothing() {
        let mut replica = Replica::new();
        replica.apply(&Command::SetCampaign(CampaignTerms::plain(3, 50_000, 1_000_000)));
        let at = |micros, clicks| SignedCell {
            minute: Minute(10),
            cell: 0,
            price: SignedPrice::of_micros(micros).unwrap(),
            clicks,
        };
        let priced = |cells| {
            let signed = SignedClicks { cells, charges: Vec::new() };
            Command::LoneCheckpoint(Box::new(ShardCheckpoint { signed, ..checkpoint(0, 0, 5, 10, 0).into() }))
        };
        let before = replica.state.clone();
        let (other_cell, other_minute) =
            (SignedCell { cell: 1, ..at(10_000, 1) }, SignedCell { minute: Minute(9), ..at(10_000, 1) });
        for wrong in [other_cell, other_minute, at(30_000, 4), at(30_000, u64::MAX)] {
            let outcome = replica.apply(&priced(vec![at(20_000, 2), wrong]));
            assert!(matches!(outcome, Outcome::Rejected(Rejection::Undecodable(_))), "{wrong:?}: {outcome:?}");
            assert_eq!(replica.state, before);
        }
        assert_eq!(replica.apply(&priced(vec![at(20_000, 2), at(90_000, 1)])), Outcome::Done);
        assert_eq!(replica.state.campaign(3).unwrap().spend_micros, 2 * 20_000 + 3 * 50_000);
    }

    fn together(checkpoints: impl IntoIterator<Item = Checkpoint>) -> Command {
        let part = |checkpoint| Arc::new(ShardCheckpoint::from(checkpoint));
        Command::Checkpoints(checkpoints.into_iter().map(part).collect())
    }

    #[test]
    fn each_checkpoint_of_one_command_has_its_own_outcome() {
        let mut replica = Replica::new();
        let fenced = Checkpoint { epoch: Epoch(9), ..checkpoint(1, 0, 3, 5, 0) };
        let command =
            together([checkpoint(0, 0, 10, 5, 0), fenced, checkpoint(2, 4, 6, 5, 0), checkpoint(3, 0, 7, 5, 0)]);
        for applied in [Outcome::Done, Outcome::AlreadyApplied] {
            let refused = [Outcome::Fenced { current: Epoch(1) }, Outcome::OffsetGap { expected: 0 }];
            let expected = [applied.clone()].into_iter().chain(refused).chain([applied]).collect();
            assert_eq!(replica.apply(&command), Outcome::Each(expected));
            assert_eq!(clicks(&replica.state), 17);
        }
    }

    #[test]
    fn a_minute_that_fires_has_one_run() {
        let mut replica = Replica::new();
        let runs = |replica: &Replica| replica.state.windows()[&Minute(5)].cells.runs().len();
        replica.apply(&together((0..3).map(|shard| checkpoint(shard, 0, 2, 5, 0))));
        assert_eq!(runs(&replica), 3);
        let to = |shard| if shard < 3 { 2 } else { 0 };
        replica.apply(&together((0..16).map(|shard| checkpoint(shard, to(shard), to(shard), 5, Minute(5).end_ms()))));
        assert_eq!((runs(&replica), clicks(&replica.state)), (1, 6));
        replica.apply(&together([checkpoint(0, 2, 3, 5, 0)]));
        assert_eq!(runs(&replica), 2, "a late click does not cost a merge of its whole minute");
    }

    #[test]
    fn a_retry_is_counted_once() {
        let mut replica = Replica::new();
        let command = Command::lone(checkpoint(0, 0, 10, 5, 0));
        assert_eq!(replica.apply(&command), Outcome::Done);
        assert_eq!(replica.apply(&command), Outcome::AlreadyApplied);
        assert_eq!(clicks(&replica.state), 10);
    }

    #[test]
    fn a_range_that_an_earlier_life_committed_with_another_proof_is_no_retry() {
        let mut replica = Replica::new();
        let committed = checkpoint(0, 0, 10, 5, 0);
        assert_eq!(replica.apply(&Command::lone(committed.clone())), Outcome::Done);
        let watermark_ms = committed.watermark_ms + 1;
        let proven_later = Command::lone(Checkpoint { watermark_ms, ..committed.clone() });
        assert_eq!(replica.apply(&proven_later), Outcome::OffsetGap { expected: 10 });
        let complete_to_ms = committed.complete_to_ms + 1;
        let complete_later = Command::lone(Checkpoint { complete_to_ms, ..committed });
        assert_eq!(replica.apply(&complete_later), Outcome::OffsetGap { expected: 10 });
        assert_eq!(clicks(&replica.state), 10);
    }

    #[test]
    fn a_gap_and_an_overlap_are_refused_with_the_offset_expected() {
        let mut replica = Replica::new();
        replica.apply(&Command::lone(checkpoint(0, 0, 10, 5, 0)));
        for from in [5, 11] {
            let outcome = replica.apply(&Command::lone(checkpoint(0, from, 20, 5, 0)));
            assert_eq!(outcome, Outcome::OffsetGap { expected: 10 });
        }
        assert_eq!(clicks(&replica.state), 10);
    }

    #[test]
    fn a_fenced_owner_changes_nothing() {
        let mut replica = Replica::new();
        let assignment = AssignShard { shard: ShardId(0), owner: Some(1), expected_epoch: Epoch(1) };
        replica.apply(&Command::AssignShard(assignment));
        let before = replica.state.clone();
        let outcome = replica.apply(&Command::lone(checkpoint(0, 0, 10, 5, 0)));
        assert_eq!(outcome, Outcome::Fenced { current: Epoch(2) });
        assert_eq!(replica.state, before);
    }

    #[test]
    fn clicks_that_do_not_add_up_are_refused() {
        let mut replica = Replica::new();
        let mut bad = checkpoint(0, 0, 10, 5, 0);
        bad.outcomes.counted = 9;
        assert_eq!(replica.apply(&Command::lone(bad)), Outcome::Rejected(Rejection::NotConserved));
        assert_eq!(clicks(&replica.state), 0);
    }

    #[test]
    fn a_window_fires_only_when_every_shard_has_passed_it() {
        let mut replica = Replica::new();
        replica.apply(&Command::lone(checkpoint(0, 0, 10, 5, 0)));
        for shard in 0..15 {
            let from = if shard == 0 { 10 } else { 0 };
            replica.apply(&Command::lone(checkpoint(shard, from, from, 5, Minute(6).start_ms())));
        }
        assert_eq!(replica.state.windows()[&Minute(5)].state(), WindowState::Unspecified);
        replica.apply(&Command::lone(checkpoint(15, 0, 0, 5, Minute(6).start_ms())));
        assert_eq!(replica.state.windows()[&Minute(5)].state(), WindowState::Fired);
        // A later click of the same minute is a correction with a larger revision.
        let fired = replica.state.newest_revision();
        replica.apply(&Command::lone(checkpoint(0, 10, 12, 5, 0)));
        let window = &replica.state.windows()[&Minute(5)];
        assert_eq!(window.state(), WindowState::Corrected);
        let rows: Vec<_> = window.rows_after(Minute(5), fired).collect();
        assert_eq!((rows.len(), rows[0].clicks, rows[0].unique_users), (1, 12, 12));
        assert_eq!((rows[0].cost_sum_micros, rows[0].cost_count), (120, 12));
        assert!(rows[0].revision > fired);
    }

    #[test]
    fn a_final_window_takes_no_more_and_leaves_once_published() {
        let mut replica = Replica::new();
        replica.apply(&Command::lone(checkpoint(0, 0, 10, 5, 0)));
        let pass = |replica: &mut Replica, watermark_ms| {
            for shard in 0..16 {
                let from = replica.state.shard(ShardId(shard)).unwrap().committed_offset;
                replica.apply(&Command::lone(checkpoint(shard, from, from, 5, watermark_ms)));
            }
        };
        pass(&mut replica, Minute(8).start_ms());
        assert_eq!(replica.state.windows()[&Minute(5)].state(), WindowState::Final);
        let outcome = replica.apply(&Command::lone(checkpoint(0, 10, 12, 5, 0)));
        assert_eq!(outcome, Outcome::Rejected(Rejection::FinalWindow));
        pass(&mut replica, Minute(9).start_ms());
        assert!(replica.state.windows().contains_key(&Minute(5)), "unpublished windows stay");
        let published_revision = replica.state.newest_revision();
        replica.apply(&Command::SinkProgress { published_revision });
        assert!(!replica.state.windows().contains_key(&Minute(5)));
        assert!(replica.state.seen_blocks(ShardId(0)).is_empty(), "seen ids leave with their window");
    }

    /// A checkpoint that counts `clicks` clicks, each of an ad of its own.
    fn wide(replica: &Replica, shard: u16, minute: u32, clicks: u64, watermark_ms: u64) -> Checkpoint {
        let from = replica.state.shard(ShardId(shard)).unwrap().committed_offset;
        let ad = |n| CellKey::plain(Minute(minute), 3, u64::from(shard) * 1_000_000 + n + 1);
        let cell = |n| CellDelta { key: ad(n), counts: Counts { clicks: 1, ..Counts::default() } };
        let mut cells: Vec<CellDelta> = (0..clicks).map(cell).collect();
        Checkpoint {
            cells: CellBlock::pack(&mut cells),
            ..checkpoint(shard, from, from + clicks, minute, watermark_ms)
        }
    }

    /// Room for about a thousand cells.
    fn small() -> Replica {
        let mut replica = Replica::new();
        let state_bytes_max = 1_000 * CELL_BYTES;
        let settings = replica.state.settings.unwrap();
        replica.state.settings = Some(GroupSettings { state_bytes_max, ..settings });
        replica
    }

    #[test]
    fn who_is_ahead_waits_for_room_and_who_is_behind_may_make_it() {
        let mut replica = small();
        for shard in 1..16 {
            let ahead = checkpoint(shard, 0, 0, 5, Minute(6).start_ms());
            assert_eq!(replica.apply(&Command::lone(ahead)), Outcome::Done);
        }
        let much = wide(&replica, 1, 6, 900, Minute(6).start_ms());
        assert_eq!(replica.apply(&Command::lone(much)), Outcome::Done);
        let before = replica.state.clone();

        // Shard 1 is ahead of shard 0, which holds the watermark.
        let refused = Command::lone(wide(&replica, 1, 7, 200, Minute(7).start_ms()));
        assert!(matches!(replica.apply(&refused), Outcome::Rejected(Rejection::StateFull { .. })));
        assert_eq!(replica.state, before, "a refusal changes nothing");
        let proof = checkpoint(2, 0, 0, 5, Minute(7).start_ms());
        assert_eq!(replica.apply(&Command::lone(proof)), Outcome::Done, "what adds nothing passes");
        let behind = Command::lone(wide(&replica, 0, 5, 150, Minute(6).start_ms()));
        assert_eq!(replica.apply(&behind), Outcome::Done, "the reserve is for those behind");
        // Not even they go beyond it. They are level with the others now, but for shard 2.
        let beyond = Command::lone(wide(&replica, 0, 6, 500, Minute(6).start_ms()));
        assert!(matches!(replica.apply(&beyond), Outcome::Rejected(Rejection::StateFull { .. })));
        assert!(replica.state.waits_for_itself(ShardId(0)), "no window leaves before shard 0 goes on");
        assert!(!replica.state.waits_for_itself(ShardId(2)), "its room comes when the others have passed it");
    }

    #[test]
    fn finality_makes_the_room_that_a_refused_checkpoint_waits_for() {
        let mut replica = small();
        let first = wide(&replica, 1, 5, 900, Minute(6).start_ms());
        assert_eq!(replica.apply(&Command::lone(first)), Outcome::Done);
        let waiting = Command::lone(wide(&replica, 1, 8, 900, Minute(8).start_ms()));
        assert!(matches!(replica.apply(&waiting), Outcome::Rejected(Rejection::StateFull { .. })));
        // The others' proofs of emptiness carry the watermark past minute 5, which becomes final.
        for shard in 0..16 {
            let from = replica.state.shard(ShardId(shard)).unwrap().committed_offset;
            let proof = checkpoint(shard, from, from, 5, Minute(8).start_ms());
            assert_eq!(replica.apply(&Command::lone(proof)), Outcome::Done);
        }
        assert!(matches!(replica.apply(&waiting), Outcome::Rejected(Rejection::StateFull { .. })), "not published yet");
        assert!(!replica.state.waits_for_itself(ShardId(1)), "a window is about to leave");
        let published_revision = replica.state.newest_revision();
        replica.apply(&Command::SinkProgress { published_revision });
        assert!(replica.state.windows().is_empty(), "without the grace it would have with room to spare");
        assert_eq!(replica.apply(&waiting), Outcome::Done);
        assert_eq!(clicks(&replica.state), 900);
        assert_eq!(replica.apply(&waiting), Outcome::AlreadyApplied);
    }

    #[test]
    fn a_budget_may_be_raised_and_never_lowered() {
        let mut replica = small();
        let current = replica.state.settings.unwrap();
        let raised = GroupSettings { state_bytes_max: current.state_bytes_max * 2, ..current };
        assert_eq!(replica.apply(&Command::Configure(raised)), Outcome::Done);
        assert_eq!(replica.apply(&Command::Configure(current)), Outcome::AlreadyApplied);
        assert_eq!(replica.state.settings, Some(raised));
        let other = GroupSettings { groups: 2, ..raised };
        assert_eq!(replica.apply(&Command::Configure(other)), Outcome::Rejected(Rejection::SettingsDiffer));
    }

    proptest! {
        /// Any interleaving of shards' checkpoints, with retries, gaps and stale epochs mixed in, counts each offset
        /// once, and two replicas end byte-identical, also when one of them was restored from a snapshot half-way.
        #[test]
        fn apply_is_deterministic_idempotent_and_conserves(
            steps in proptest::collection::vec((0_u16..4, 1_u64..50, 0_u32..3, any::<bool>(), any::<bool>()), 1..60)
        ) {
            let mut left = Replica::new();
            let mut right = Replica::new();
            let mut expected: BTreeMap<u16, u64> = BTreeMap::new();
            for (number, (shard, length, minute, retried, stale)) in steps.iter().enumerate() {
                let from = *expected.get(shard).unwrap_or(&0);
                let mut commands = vec![checkpoint(*shard, from, from + length, 10 + minute, 0)];
                if *retried { commands.push(commands[0].clone()); }
                if *stale { commands.push(Checkpoint { epoch: Epoch(0), ..checkpoint(*shard, from + length, from + length + 1, 10, 0) }); }
                commands.push(checkpoint(*shard, from + length + 1, from + length + 2, 10, 0));
                for command in commands {
                    let command = Command::lone(command);
                    prop_assert_eq!(left.apply(&command), right.apply(&command));
                }
                expected.insert(*shard, from + length);
                if number == steps.len() / 2 {
                    let snapshot = encoded(&right.state);
                    right.state = GroupState::read_from(GroupId(0), &mut snapshot.as_slice(), COMMAND_LEVEL).unwrap();
                }
            }
            prop_assert_eq!(clicks(&left.state), expected.values().sum::<u64>());
            prop_assert_eq!(encoded(&left.state), encoded(&right.state));
            prop_assert_eq!(left.state.held(), right.state.held());
        }
    }
}
