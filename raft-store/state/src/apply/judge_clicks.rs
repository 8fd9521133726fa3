//! Credits the price of invalid clicks to their budgets, once per click.
//!
//! Offsets and credits change in the same entry, as for clicks. If a shard has not counted one of the clicks yet, the
//! whole command is rejected, because that click's price is not in the spend yet.

use std::collections::BTreeSet;

use clicktally_proto::account::Run;
use clicktally_proto::click_log::VERDICT_PARTITIONS;
use clicktally_proto::command::{Outcome, Rejection};
use clicktally_proto::counts::cell_counts::CellId;
use clicktally_proto::event_time::Minute;
use clicktally_proto::fault::is_broken;
use clicktally_proto::identity::ids::ClickId;
use clicktally_proto::judged_clicks::{JUDGED_PER_COMMAND_MAX, JudgedCell, JudgedClick, JudgedClicks};
use clicktally_proto::signed_price::{SignedPrice, click_price};

use crate::credits::{CREDIT_MS_MAX, Change, Charge, ChargedPrices};
use crate::group_state::GroupState;
use crate::limits::JUDGED_CLICKS_MAX;

impl GroupState {
    /// Applies verdicts, and evicts old judged clicks to stay within `judged_max`. Without that bound nothing is
    /// evicted early, and clicks beyond [`JUDGED_CLICKS_MAX`] get no credit. `prices` holds the signed price of each
    /// click, and `cells` its cell; clicks beyond the end of a slice have none.
    pub(super) fn judge_clicks(
        &mut self,
        index: u64,
        judged: JudgedClicks,
        (prices, cells): (&[Option<SignedPrice>], &[JudgedCell]),
        judged_max: Option<u64>,
    ) -> Result<Outcome, Rejection> {
        let JudgedClicks { topic, partition, from, to, raw_topic, clicks } = judged;
        if partition >= VERDICT_PARTITIONS || clicks.len() > JUDGED_PER_COMMAND_MAX {
            let limits = format!("{VERDICT_PARTITIONS} partitions, {JUDGED_PER_COMMAND_MAX} judged clicks at once");
            return Err(Rejection::Limit(limits));
        }
        if to < from {
            return Err(Rejection::OffsetsBackwards);
        }
        let expected = self.credits.read_to(topic, partition);
        if from != expected {
            return Ok(Outcome::OffsetGap { expected });
        }
        if raw_topic != self.log_id && !clicks.is_empty() {
            return Err(self.log_id.map_or(Rejection::UnnamedLog, Rejection::OtherLog));
        }
        let uncounted = clicks.iter().find(|click| !self.has_counted(click));
        if let Some(uncounted) = uncounted.filter(|_| !is_broken("credit-before-charge")) {
            return Err(Rejection::UncountedClick(uncounted.shard));
        }

        // Validation ends here. Nothing below may reject, because a rejected command must change nothing.
        if !self.hands_over_days() {
            self.credits.begin(ChargedPrices::begin(self.shards.counted_to()));
        }
        if let Some(judged_max) = judged_max {
            let oldest = self.credits_from();
            self.credits.make_room(oldest, judged_max, clicks.len() as u64);
        }
        let (oldest, judged_max) = (self.credits_from(), judged_max.unwrap_or(JUDGED_CLICKS_MAX));
        let charges = self.charges(&clicks, oldest);
        let mut moved = BTreeSet::new();
        for (place, (click, charge)) in clicks.iter().zip(charges).enumerate() {
            let cell = cells.get(place);
            let signed = cell.map_or(prices.get(place).copied().flatten(), |cell| cell.signed_price);
            let signed = signed.filter(|_| !is_broken("credit-at-full-price"));
            let charge = charge.map(|charge| Charge { micros: click_price(signed, charge.micros), ..charge });
            let Some(change) = charge.and_then(|charge| self.credits.judge(click, charge, judged_max)) else {
                continue;
            };
            if self.hands_over_days() {
                self.move_click(index, click, cell, change);
                moved.insert(click.campaign_id);
            } else {
                self.credit_click(click, change);
            }
        }
        moved.into_iter().for_each(|campaign_id| self.bill_again(campaign_id));
        self.credits.forget_before(oldest, index);
        // Readers subtract marks from the windows in memory, which a full group holds for longer than its judged clicks.
        self.marks.forget_before(self.windows().keys().next().map_or(oldest, |first| oldest.min(*first)));
        self.credits.set_read(topic, partition, to);
        Ok(Outcome::Done)
    }

    /// Whether the click's record was read by its shard, and its price is in the spend.
    pub fn has_counted(&self, click: &JudgedClick) -> bool {
        self.shard(click.shard).is_some_and(|entry| click.offset < entry.committed_offset)
    }

    /// The minute that was recorded with an earlier verdict on this click.
    pub fn judged_minute(&self, click: ClickId) -> Option<Minute> {
        self.credits.judged(click).map(|judged| judged.minute)
    }

    /// The oldest minute that can still be credited. Verdicts on clicks of earlier minutes change no budget.
    pub fn credits_from(&self) -> Minute {
        let by_age = Minute::of(self.complete_to_ms().saturating_sub(CREDIT_MS_MAX));
        if is_broken("forgotten-credited-again") { by_age } else { by_age.max(self.credits.forgotten_before()) }
    }

    /// How old a click may be for a verdict to change its budget. A value below [`CREDIT_MS_MAX`] means that the group
    /// has evicted judged clicks to stay within its bound.
    pub fn credit_window_ms(&self) -> u64 {
        match self.credits.forgotten_before() {
            Minute(0) => CREDIT_MS_MAX,
            first => self.complete_to_ms().saturating_sub(first.start_ms()).min(CREDIT_MS_MAX),
        }
    }

    /// How many judged clicks the group remembers.
    pub fn judged_count(&self) -> u64 {
        self.credits.judged_count()
    }

    /// What each click was charged. `None`: the verdict changes nothing in the group.
    fn charges(&self, clicks: &[JudgedClick], oldest: Minute) -> Vec<Option<Charge>> {
        if !self.hands_over_days() {
            return self.level_9_charges(clicks, oldest);
        }
        let charge = |&JudgedClick { campaign_id, minute, shard, offset, .. }: &JudgedClick| {
            let was_skipped = self.skips(shard).is_some_and(|skips| skips.has_passed(self.log_id, offset));
            let is_billed = self.is_handed_over(minute) && !is_broken("billed-day-credited");
            let salt = usize::from(shard.salt());
            let is_known = self.accounts.get(campaign_id).is_some_and(|known| offset >= known.history.known_from[salt]);
            let terms = self.terms_of(campaign_id, minute, Some((salt, offset))).filter(|_| is_known);
            let micros = terms.map_or(0, |(price_micros, _)| price_micros);
            (minute >= oldest && !was_skipped && !is_billed).then_some(Charge { micros, is_of_day: false })
        };
        clicks.iter().map(charge).collect()
    }

    /// Moves a click in its account and in reports together. `cell`: `None` in a command of level 9.
    fn move_click(&mut self, index: u64, click: &JudgedClick, cell: Option<&JudgedCell>, change: Change) {
        let JudgedClick { campaign_id, minute, shard, offset, is_valid, .. } = *click;
        let (ad_id, is_late) = cell.map_or((0, false), |cell| (cell.ad_id, cell.is_late));
        if let Some((_, terms)) = self.terms_of(campaign_id, minute, Some((shard.salt().into(), offset)))
            && let Some(account) = self.accounts.get_mut(campaign_id).filter(|_| change.micros() != 0)
        {
            account.judge(terms, Run::of(minute, ad_id, change.micros().abs(), 1), is_late, is_valid);
        }
        if is_late {
            return;
        }
        self.catalogue.credit(campaign_id, minute, change);
        self.credits.note(campaign_id, change);
        if let Some(&JudgedCell { dimensions, .. }) = cell.filter(|_| !is_broken("verdict-leaves-report")) {
            let id = CellId { campaign_id, ad_id, dimensions };
            self.marks.note(index, minute, id, if is_valid { -1 } else { 1 }, -change.micros());
        }
    }
}

#[cfg(test)]
mod tests {
    use clicktally_proto::command::{CampaignTerms, Decision, SkipOffsets};
    use clicktally_proto::delivery::{Delivery, LocalTime};
    use clicktally_proto::identity::log_id::LogId;
    use clicktally_proto::identity::shard_key::{GroupId, ShardId};
    use clicktally_proto::verdict::VerdictTier;

    use super::*;

    const SHARD: ShardId = ShardId(3);
    const MINUTE: Minute = Minute(10);

    fn click(click: u64, offset: u64) -> JudgedClick {
        JudgedClick {
            click_id: ClickId(click),
            campaign_id: 7,
            minute: MINUTE,
            shard: SHARD,
            offset,
            is_valid: false,
            tier: VerdictTier::Review,
            decided_at_ms: 1,
        }
    }

    fn judged(from: u64, to: u64, clicks: Vec<JudgedClick>) -> JudgedClicks {
        JudgedClicks { topic: None, partition: 1, from, to, raw_topic: None, clicks }
    }

    /// Counts clicks up to this offset, one each.
    fn count(state: &mut GroupState, to: u64) {
        let entry = state.shards.get_mut(SHARD).unwrap();
        let clicks = to - std::mem::replace(&mut entry.committed_offset, to);
        let price = state.catalogue.price_micros(7);
        let spend_micros = price * i64::try_from(clicks).unwrap();
        state.catalogue.spend(7, MINUTE, clicks, spend_micros);
    }

    fn set_price(state: &mut GroupState, index: u64, micros: i64) {
        state.set_campaign(index, CampaignTerms::plain(7, micros, 1_000)).unwrap();
    }

    /// Prices are noted, and the campaign has ten clicks of 10 micros.
    fn state() -> GroupState {
        let mut state = GroupState::new(GroupId(0));
        state.judge_clicks(1, judged(0, 0, Vec::new()), (&[], &[]), None).unwrap();
        set_price(&mut state, 2, 10);
        count(&mut state, 10);
        state
    }

    fn spent(state: &GroupState) -> i64 {
        state.campaign(7).unwrap().spend_micros
    }

    #[test]
    fn a_repeated_command_gives_nothing_back_and_a_gap_is_refused() {
        let mut state = state();
        let command = judged(0, 2, vec![click(1, 4), click(2, 5)]);
        assert_eq!(state.judge_clicks(3, command.clone(), (&[], &[]), None), Ok(Outcome::Done));
        assert_eq!((spent(&state), state.given_back(7).clicks, state.given_back(7).micros), (80, 2, 20));
        assert_eq!(state.judge_clicks(4, command, (&[], &[]), None), Ok(Outcome::OffsetGap { expected: 2 }));
        assert_eq!(
            state.judge_clicks(5, judged(3, 4, vec![click(3, 6)]), (&[], &[]), None),
            Ok(Outcome::OffsetGap { expected: 2 })
        );
        assert_eq!(state.judge_clicks(6, judged(2, 3, vec![click(1, 4)]), (&[], &[]), None), Ok(Outcome::Done));
        assert_eq!(spent(&state), 80, "a second verdict on the same click");
    }

    #[test]
    fn a_click_that_is_not_counted_yet_changes_nothing() {
        let mut state = state();
        let before = state.clone();
        let command = judged(0, 2, vec![click(1, 4), click(2, 10)]);
        assert_eq!(state.judge_clicks(3, command.clone(), (&[], &[]), None), Err(Rejection::UncountedClick(SHARD)));
        assert_eq!(state, before);
        count(&mut state, 11);
        assert_eq!(state.judge_clicks(4, command, (&[], &[]), None), Ok(Outcome::Done));
        assert_eq!(spent(&state), 90);
    }

    #[test]
    fn the_price_that_was_charged_comes_back_after_the_price_has_changed() {
        let mut state = state();
        set_price(&mut state, 3, 70);
        count(&mut state, 11);
        assert_eq!(spent(&state), 170);
        state.judge_clicks(4, judged(0, 1, vec![click(1, 9)]), (&[], &[]), None).unwrap();
        assert_eq!(spent(&state), 160);
        state.judge_clicks(5, judged(1, 2, vec![click(2, 10)]), (&[], &[]), None).unwrap();
        assert_eq!(spent(&state), 90);
    }

    #[test]
    fn the_day_gets_back_what_it_was_charged() {
        let mut state = state();
        let terms = state.campaign(7).unwrap().terms.clone();
        let delivery = Delivery { daily_budget_micros: Some(500), ..Delivery::always(LocalTime::utc()) };
        state.agree(3, terms, Some(delivery)).unwrap();
        count(&mut state, 13);
        let today = |state: &GroupState| state.delivered(7).unwrap().spent_on_day_of(MINUTE.start_ms());
        assert_eq!(today(&state), 30, "clicks from before the delivery are not charged to the day");
        state.judge_clicks(4, judged(0, 2, vec![click(1, 9), click(2, 10)]), (&[], &[]), None).unwrap();
        assert_eq!((today(&state), spent(&state)), (20, 110));
        let valid = JudgedClick { is_valid: true, decided_at_ms: 2, ..click(2, 10) };
        state.judge_clicks(5, judged(2, 3, vec![valid]), (&[], &[]), None).unwrap();
        assert_eq!((today(&state), spent(&state)), (30, 120));
    }

    #[test]
    fn clicks_that_no_budget_has_paid_for_give_nothing_back() {
        let mut state = GroupState::new(GroupId(0));
        set_price(&mut state, 1, 10);
        count(&mut state, 5);
        // What was counted before prices were noted is not known.
        state.judge_clicks(2, judged(0, 1, vec![click(1, 4)]), (&[], &[]), None).unwrap();
        let (shard, to, expected_offset) = (SHARD, 9, 5);
        let expected_epoch = state.shard(SHARD).unwrap().epoch;
        let decision = Decision { by: "eve".into(), reason: "disk".into(), at_ms: 1 };
        state.skip_offsets(SkipOffsets { shard, to, expected_epoch, expected_offset, decision }).unwrap();
        state.judge_clicks(3, judged(1, 2, vec![click(2, 6)]), (&[], &[]), None).unwrap();
        count(&mut state, 10);
        let unknown = JudgedClick { campaign_id: 8, ..click(3, 9) };
        state.judge_clicks(4, judged(2, 3, vec![unknown]), (&[], &[]), None).unwrap();
        assert_eq!((spent(&state), state.given_back(7).clicks), (60, 0));
        state.judge_clicks(5, judged(3, 4, vec![click(4, 9)]), (&[], &[]), None).unwrap();
        assert_eq!((spent(&state), state.given_back(7).clicks), (50, 1));
    }

    #[test]
    fn after_two_days_a_verdict_changes_the_bill_only() {
        let mut state = state();
        let later_ms = MINUTE.end_ms() + CREDIT_MS_MAX;
        for shard in ShardId::of_group(GroupId(0)) {
            state.shards.get_mut(shard).unwrap().complete_to_ms = later_ms;
        }
        state.judge_clicks(3, judged(0, 1, vec![click(1, 4)]), (&[], &[]), None).unwrap();
        assert_eq!(spent(&state), 100);
    }

    #[test]
    fn a_full_group_forgets_its_oldest_minute_credits_new_clicks_and_gives_nothing_back_twice() {
        let mut state = state();
        let judge = |state: &mut GroupState, minute, ids: &[u64]| {
            let from = state.verdicts_read_to(None, 1);
            let clicks = ids.iter().map(|id| JudgedClick { minute: Minute(minute), ..click(*id, *id) }).collect();
            state.judge_clicks(3 + from, judged(from, from + 1, clicks), (&[], &[]), Some(3)).unwrap();
            state.credits.check().unwrap();
            (state.given_back(7).clicks, state.judged_count(), state.refused_credits())
        };
        assert_eq!(judge(&mut state, 10, &[1, 2]), (2, 2, 0));
        assert_eq!(judge(&mut state, 11, &[3]), (3, 3, 0));
        assert_eq!(state.credit_window_ms(), CREDIT_MS_MAX);
        assert_eq!(judge(&mut state, 12, &[4]), (4, 2, 0));
        assert!(state.credits_from() == Minute(11) && state.credit_window_ms() < CREDIT_MS_MAX);
        assert_eq!(judge(&mut state, 10, &[1]), (4, 2, 0), "the forgotten click is not credited again");
        assert_eq!(judge(&mut state, 12, &[5]), (5, 3, 0));
        assert_eq!(judge(&mut state, 12, &[6, 7]), (6, 3, 1), "the newest minute is never forgotten");
    }

    #[test]
    fn offsets_of_another_raw_topic_name_other_clicks() {
        let mut state = state();
        state.identify_log(LogId([1; 16])).unwrap();
        let command = judged(0, 1, vec![click(1, 4)]);
        assert_eq!(state.judge_clicks(3, command.clone(), (&[], &[]), None), Err(Rejection::OtherLog(LogId([1; 16]))));
        let raw_topic = Some(LogId([1; 16]));
        assert_eq!(state.judge_clicks(4, JudgedClicks { raw_topic, ..command }, (&[], &[]), None), Ok(Outcome::Done));
    }
}
