//! CT-31: each verdict is read once; a click that was charged is given back, once, while its verdict in force calls it
//! invalid. All verdicts on it name one minute, so that its price returns to the day that got it back.
//!
//! At level 9, a nightly credit replaces the previous one. Until the next one, no click that it may cover adds to what is
//! given back.

use std::collections::{BTreeMap, BTreeSet};

use clicktally_proto::command::{Command, NightlyCredit, Outcome};
use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::identity::shard_key::ShardId;
use clicktally_proto::judged_clicks::{JudgedClick, JudgedClicks};
use clicktally_proto::verdict::VerdictTier;
use clicktally_state::credits::GivenBack;
use clicktally_state::group_state::GroupState;

use super::{Invariant, Violation, ct5_budget};

/// The verdict in force on a click.
#[derive(Debug, Clone, Copy)]
struct InForce {
    rank: (VerdictTier, UnixMillis),
    is_invalid: bool,
    /// As the first verdict found it. A later one may find a copy, and the charge stays that of the first.
    click: JudgedClick,
    signed_micros: Option<i64>,
    /// The click is in the spend of a window, at a price that the group knows.
    is_in_window: bool,
}

/// A click that one entry gives back, or charges again.
#[derive(Debug, Clone, Copy)]
pub struct Credited {
    pub click: JudgedClick,
    pub signed_micros: Option<i64>,
    pub is_given_back: bool,
}

/// Follows one group, entry by entry, for campaigns whose prices never change.
#[derive(Debug, Default)]
pub struct CreditedOnce {
    /// By partition of the verdicts.
    read: BTreeMap<u16, u64>,
    in_force: BTreeMap<u64, InForce>,
    /// Where each shard was at the first verdict. The group does not know what was charged before.
    begins: BTreeMap<ShardId, u64>,
    /// The same when each campaign got its delivery at level 9. The first hand-over forgets the prices before that.
    deliveries: BTreeMap<u64, BTreeMap<ShardId, u64>>,
    /// By campaign: what it must have got back beyond its invalid clicks.
    nightly: BTreeMap<u64, NightlyCredit>,
}

fn violation(detail: String) -> Violation {
    Violation { invariant: Invariant::CreditedOnce, detail }
}

fn price_of(state: &GroupState, campaign: u64) -> i64 {
    state.campaign(campaign).map_or(0, |known| known.terms.cost_per_click_micros)
}

fn counted_to(state: &GroupState) -> BTreeMap<ShardId, u64> {
    state.shards().iter().map(|(shard, entry)| (*shard, entry.committed_offset)).collect()
}

impl CreditedOnce {
    /// `state` is that after the entry. Returns what the entry must have changed.
    pub fn committed(
        &mut self,
        state: &GroupState,
        command: &Command,
        outcome: &Outcome,
    ) -> (Vec<Credited>, Option<Violation>) {
        if let (Command::SetBilled { credits, .. }, Outcome::Done) = (command, outcome) {
            for &(campaign, credit) in credits {
                let spend = state.campaign(campaign).map_or(0, |known| known.spend_micros);
                // CT-5 compares this sum with the cost of the clicks.
                let charged = spend + state.given_back(campaign).micros;
                let live = self.invalid_of(state, campaign).micros;
                let micros = (live + credit.micros).clamp(0, charged) - live;
                self.nightly.insert(campaign, NightlyCredit { micros, ..credit });
            }
            return (Vec::new(), self.compare(state));
        }
        if !state.hands_over_days() {
            for &campaign in state.campaigns().keys().filter(|campaign| state.delivered(**campaign).is_some()) {
                self.deliveries.entry(campaign).or_insert_with(|| counted_to(state));
            }
        } else if self.begins.is_empty() {
            self.begins = counted_to(state);
        }
        let (judged, prices, cells, judged_max) = match (command, outcome) {
            (Command::JudgeClicks { judged, prices, judged_max }, Outcome::Done) => {
                (judged, prices.clone(), &[][..], *judged_max)
            }
            (Command::JudgeCells { judged, cells, judged_max }, Outcome::Done) => {
                (judged, cells.iter().map(|cell| cell.signed_price).collect(), &cells[..], Some(*judged_max))
            }
            _ => return (Vec::new(), None),
        };
        let JudgedClicks { partition, from, to, clicks, .. } = judged;
        let read = self.read.insert(*partition, *to).unwrap_or(0);
        if read != *from {
            let again = violation(format!("verdicts [{from}, {to}) of partition {partition} were taken after {read}"));
            return (Vec::new(), Some(again));
        }
        if self.begins.is_empty() {
            self.begins = counted_to(state);
        }
        let signed_micros = |place: usize| prices.get(place).copied().flatten().map(|price| price.micros());
        // A group at its bound takes no verdict on the minutes that it forgets, nor on a click that finds no room.
        let is_full = judged_max.is_some_and(|judged_max| state.judged_count() >= judged_max);
        let is_taken = |click: &JudgedClick| {
            click.minute >= state.credits_from() && (!is_full || state.judged_minute(click.click_id).is_some())
        };
        let judged = clicks.iter().enumerate().filter(|(_, click)| is_taken(click));
        let is_late = |place: usize| cells.get(place).is_some_and(|cell| cell.is_late);
        let credited = judged
            .filter_map(|(place, click)| self.judge(state, click, signed_micros(place), is_late(place)))
            .collect();
        (credited, self.compare(state).or_else(|| clicks.iter().find_map(|click| self.check_minute(state, click))))
    }

    fn check_minute(&self, state: &GroupState, click: &JudgedClick) -> Option<Violation> {
        let first = self.in_force.get(&click.click_id.0)?.click.minute;
        let kept = state.judged_minute(click.click_id).filter(|kept| *kept != first)?;
        Some(violation(format!("click {} was judged in minute {}, and now in {}", click.click_id.0, first.0, kept.0)))
    }

    fn judge(
        &mut self,
        state: &GroupState,
        click: &JudgedClick,
        signed_micros: Option<i64>,
        is_late: bool,
    ) -> Option<Credited> {
        let is_skipped = |shard| {
            let skips = state.skips(shard).into_iter().flat_map(|skips| &skips.newest);
            skips.into_iter().any(|skip| (skip.from..skip.to).contains(&click.offset))
        };
        let is_before = |offsets: &BTreeMap<ShardId, u64>| click.offset < offsets[&click.shard];
        let is_unpriced = is_before(&self.begins)
            || state.hands_over_days() && self.deliveries.get(&click.campaign_id).is_some_and(is_before);
        // From level 10 on, the group remembers the verdict on such a click, and gives nothing back.
        if is_unpriced && !state.hands_over_days() || is_skipped(click.shard) {
            return None;
        }
        let (rank, is_invalid) = ((click.tier, click.decided_at_ms), !click.is_valid);
        let known = self.in_force.get(&click.click_id.0).copied();
        let counts = match known {
            Some(known) => known.rank <= rank,
            // A score that finds a click valid says nothing new.
            None => is_invalid || click.tier != VerdictTier::Scoring,
        };
        if !counts {
            return None;
        }
        let first = InForce { rank, is_invalid, click: *click, signed_micros, is_in_window: !is_late && !is_unpriced };
        let first @ InForce { click, signed_micros, .. } = known.unwrap_or(first);
        self.in_force.insert(click.click_id.0, InForce { rank, is_invalid, ..first });
        let was_invalid = known.is_some_and(|known| known.is_invalid);
        let credited = Credited { click, signed_micros, is_given_back: is_invalid };
        (was_invalid != is_invalid).then_some(credited).inspect(|credited| self.offset_nightly(state, credited))
    }

    fn offset_nightly(&mut self, state: &GroupState, credited: &Credited) {
        let campaign = credited.click.campaign_id;
        let Some(mut nightly) = self.nightly.get(&campaign).copied() else { return };
        if credited.is_given_back && credited.click.minute < nightly.before {
            nightly.clicks -= 1;
            nightly.micros -= ct5_budget::price(credited.signed_micros, price_of(state, campaign));
        }
        nightly.micros = nightly.micros.max(-self.invalid_of(state, campaign).micros);
        self.nightly.insert(campaign, nightly);
    }

    /// The campaign's clicks that the topic's verdicts call invalid, with their cost.
    fn invalid_of(&self, state: &GroupState, campaign: u64) -> GivenBack {
        let invalid = self.in_force.values().filter(|judged| judged.click.campaign_id == campaign && judged.is_invalid);
        let invalid = invalid.filter(|judged| judged.is_in_window);
        let prices = invalid.clone().map(|judged| ct5_budget::price(judged.signed_micros, price_of(state, campaign)));
        GivenBack { clicks: invalid.count() as u64, micros: prices.sum() }
    }

    fn compare(&self, state: &GroupState) -> Option<Violation> {
        state.campaigns().iter().find_map(|(campaign, known)| {
            let live = self.invalid_of(state, *campaign);
            let nightly = self.nightly.get(campaign).copied().unwrap_or_default();
            let invalid = live.clicks.saturating_add_signed(nightly.clicks);
            let cost = live.micros + nightly.micros;
            let price_micros = known.terms.cost_per_click_micros;
            let found = state.given_back(*campaign);
            let is_right = price_micros == 0 || (found.clicks, found.micros) == (invalid, cost);
            (!is_right).then(|| {
                violation(format!("campaign {campaign}: {found:?}, and {invalid} clicks for {cost} are invalid"))
            })
        })
    }

    /// Compares the clicks that are given back with all that were charged.
    pub fn check_charged(&self, charged: &BTreeSet<u64>) -> Option<Violation> {
        let mut given_back = self.in_force.iter().filter(|(_, judged)| judged.is_invalid).map(|(click, _)| click);
        let unpaid = given_back.find(|click| !charged.contains(click))?;
        Some(violation(format!("click {unpaid} was given back, and no budget had paid for it")))
    }
}
