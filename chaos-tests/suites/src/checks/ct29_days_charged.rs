//! CT-29: the clicks of a day are charged to that day in the campaign's own time zone, and a lease fits into what the
//! day's budget has left.
//!
//! A group that hands days over charges a day only what its bill will. CT-33 checks that amount.

use std::collections::{BTreeMap, BTreeSet};

use clicktally_proto::checkpoint::Checkpoint;
use clicktally_proto::command::{Command, Outcome};
use clicktally_proto::delivery::LocalDay;
use clicktally_proto::identity::shard_key::ShardId;
use clicktally_proto::lease::{DrawLease, LeaseId};
use clicktally_proto::signed_price::SignedCell;
use clicktally_state::group_state::GroupState;

use super::ct31_credited_once::Credited;
use super::{Invariant, Violation, ct5_budget};

/// Follows one group, entry by entry, for campaigns whose prices never change.
#[derive(Debug, Default)]
pub struct DaysCharged {
    /// What the clicks of each day have cost, since its campaign has a delivery.
    pub spent: BTreeMap<(u64, LocalDay), i64>,
    granted: BTreeSet<LeaseId>,
    /// Where each shard was when a campaign got its delivery.
    begins: BTreeMap<u64, BTreeMap<ShardId, u64>>,
}

fn violation(detail: String) -> Option<Violation> {
    Some(Violation { invariant: Invariant::DaysCharged, detail })
}

impl DaysCharged {
    /// `state` is that after the entry. `credited`: the clicks that the entry gives back, or charges again.
    pub fn committed(
        &mut self,
        state: &GroupState,
        command: &Command,
        outcome: &Outcome,
        credited: &[Credited],
    ) -> Option<Violation> {
        if let (Command::DrawLease(draw) | Command::DrawLeaseOnce(draw), Outcome::LeaseDrawn { lease, .. }) =
            (command, outcome)
        {
            return self.drawn(state, draw, *lease);
        }
        if state.hands_over_days() {
            return None;
        }
        for campaign_id in state.campaigns().keys().filter(|campaign| state.delivered(**campaign).is_some()) {
            let offsets = || state.shards().iter().map(|(shard, entry)| (*shard, entry.committed_offset)).collect();
            self.begins.entry(*campaign_id).or_insert_with(offsets);
        }
        credited.iter().for_each(|credited| self.credited(state, credited));
        let (Command::LoneCheckpoint(one), Outcome::Done) = (command, outcome) else { return None };
        for late in &one.late {
            if let Some((delivered, campaign)) = state.delivered(late.campaign_id).zip(state.campaign(late.campaign_id))
            {
                let day = (late.campaign_id, delivered.delivery.day_at(late.minute.start_ms()));
                *self.spent.entry(day).or_default() += campaign.terms.cost_per_click_micros * late.clicks.cast_signed();
            }
        }
        self.counted(state, &one.checkpoint, &one.signed.cells)
    }

    fn counted(&mut self, state: &GroupState, checkpoint: &Checkpoint, signed: &[SignedCell]) -> Option<Violation> {
        let mut touched: BTreeMap<(u64, LocalDay), u64> = BTreeMap::new();
        let windows = checkpoint.cells.unpack_windows().ok()?;
        for (number, cell) in windows.iter().flat_map(|window| window.deltas().enumerate()) {
            let campaign_id = cell.key.id.campaign_id;
            let (Some(delivered), Some(campaign)) = (state.delivered(campaign_id), state.campaign(campaign_id)) else {
                continue;
            };
            let clicked_ms = cell.key.minute.start_ms();
            let day = (campaign_id, delivered.delivery.day_at(clicked_ms));
            let full_micros = campaign.terms.cost_per_click_micros;
            let mut cost_micros = full_micros * cell.counts.clicks.cast_signed();
            for signed in signed.iter().filter(|signed| (signed.minute, signed.cell) == (cell.key.minute, number)) {
                let saved_micros = full_micros - ct5_budget::price(Some(signed.price.micros()), full_micros);
                cost_micros -= saved_micros * signed.clicks.cast_signed();
            }
            *self.spent.entry(day).or_default() += cost_micros;
            touched.insert(day, clicked_ms);
        }
        touched.into_iter().find_map(|((campaign_id, day), clicked_ms)| {
            // The group forgets all but the two newest days with clicks.
            let later = self.spent.range((campaign_id, day)..=(campaign_id, LocalDay(u32::MAX))).count();
            let (charged, spent) =
                (state.delivered(campaign_id)?.spent_on_day_of(clicked_ms), self.spent[&(campaign_id, day)]);
            if later > 2 || charged == spent {
                return None;
            }
            violation(format!(
                "campaign {campaign_id}: {charged} micros are charged to {day:?}, its clicks cost {spent}"
            ))
        })
    }

    /// Only what was charged to a day comes back to it. If the campaign's time zone has changed since, that may be the
    /// day beside it.
    fn credited(&mut self, state: &GroupState, Credited { click, signed_micros, is_given_back }: &Credited) {
        let campaign_id = click.campaign_id;
        let (Some(delivered), Some(campaign)) = (state.delivered(campaign_id), state.campaign(campaign_id)) else {
            return;
        };
        if click.offset < self.begins[&campaign_id][&click.shard] {
            return;
        }
        let cost_micros = ct5_budget::price(*signed_micros, campaign.terms.cost_per_click_micros);
        let day = delivered.delivery.day_at(click.minute.start_ms());
        if let Some(spent) = self.spent.get_mut(&(campaign_id, day)) {
            let changed = if *is_given_back { *spent - cost_micros } else { *spent + cost_micros };
            *spent = changed.max(0);
        }
    }

    fn drawn(&mut self, state: &GroupState, draw: &DrawLease, lease: LeaseId) -> Option<Violation> {
        // A repeated request gets the lease from before.
        if !self.granted.insert(lease) {
            return None;
        }
        let delivered = state.delivered(draw.campaign_id)?;
        let budget = delivered.delivery.daily_budget_micros?;
        let day = (draw.campaign_id, delivered.delivery.day_at(draw.log_now_ms));
        let counted = self.spent.get(&day).copied().unwrap_or(0);
        let spent = if state.hands_over_days() { delivered.spent_on_day_of(draw.log_now_ms) } else { counted };
        let leased = state.leased_micros(draw.campaign_id);
        if i128::from(spent) + i128::from(leased) <= i128::from(budget) {
            return None;
        }
        violation(format!("{lease:?}: {spent} spent and {leased} leased of a budget of {budget} for the day"))
    }
}
