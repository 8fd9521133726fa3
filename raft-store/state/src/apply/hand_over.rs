//! Hands billed days over to their bills. It is the only command that corrects a budget by what PostgreSQL has.

use std::sync::Arc;

use clicktally_proto::account::{
    BilledDay, BilledDays, CampaignBills, HAND_OVER_DAYS_MAX, HAND_OVER_SIZE_MAX, HandOver, RECENT_DAYS, utc_day,
};
use clicktally_proto::command::{Outcome, Rejection, StateAuthor};
use clicktally_proto::delivery::CampaignState;
use clicktally_proto::event_time::{DAY_MS, Minute, UnixMillis};
use clicktally_proto::fault::is_broken;
use clicktally_proto::identity::ids::CampaignId;
use clicktally_proto::money::WITHHELD_PARTS;

use crate::accounts::{Coverage, Days, HELD_BY};
use crate::group_state::GroupState;

impl GroupState {
    /// Whether the group has applied a `HandOver`.
    pub fn hands_over_days(&self) -> bool {
        self.accounts.days.is_some()
    }

    /// The `expected_revision` of the next `HandOver`.
    pub fn bills_revision(&self) -> u64 {
        self.accounts.days.as_ref().map_or(0, |days| days.revision)
    }

    /// The UTC days of which the group may hold charges, in order.
    pub fn charged_days(&self) -> Vec<u32> {
        self.accounts.days.iter().flat_map(Days::charged).collect()
    }

    /// Whether this minute's day belongs to its bill, so that a verdict changes nothing in the group.
    pub fn is_handed_over(&self, minute: Minute) -> bool {
        self.accounts.days.as_ref().is_some_and(|days| days.is_handed_over(utc_day(minute)))
    }

    /// What a run's bill includes of the stream's charges. `None`: the day cannot be handed over to it.
    pub fn coverage(&self, billed: &BilledDay) -> Option<Coverage> {
        let is_open = self.event_time().is_day_open(u64::from(billed.day) * DAY_MS, self.watermark_ms());
        self.accounts.days.as_ref()?.coverage(billed, !is_open)
    }

    /// Whether a `HandOver` of these bills would change the campaign's account.
    pub fn lacks_bills(&self, billed: &BilledDays, campaign_id: CampaignId, bills: &CampaignBills) -> bool {
        self.accounts.days.as_ref().zip(self.accounts.get(campaign_id)).is_some_and(|(days, account)| {
            let open_day = account.unitemised.map_or(0, |_| days.open_day(billed));
            account.lacks(bills, open_day, |day, batch| days.covers(billed, day, batch))
        })
    }

    /// Whether a `HandOver` of these days without bills would change the group.
    pub fn lacks_days(&self, billed: &BilledDays) -> bool {
        self.accounts.days.as_ref().is_some_and(|days| {
            let mut after = days.clone();
            after.hand_over(billed, true);
            after != *days
        })
    }

    fn check_hand_over(&self, HandOver { expected_revision, days, bills }: &HandOver) -> Result<(), Rejection> {
        if *expected_revision != self.bills_revision() && !is_broken("hand-over-unfenced") {
            return Err(Rejection::RevisionMoved(self.bills_revision()));
        }
        let size: usize = bills.iter().map(|(_, bills)| bills.size()).sum();
        if size > HAND_OVER_SIZE_MAX || days.days.len() > HAND_OVER_DAYS_MAX {
            return Err(Rejection::Limit(format!("{HAND_OVER_SIZE_MAX} runs and {HAND_OVER_DAYS_MAX} days at once")));
        }
        if let Some((unknown, _)) = bills.iter().find(|(campaign_id, _)| self.campaign(*campaign_id).is_none()) {
            return Err(Rejection::UnknownCampaign(*unknown));
        }
        let is_sound = days.days.is_sorted_by(|one, next| one.day < next.day)
            && days.days.iter().all(|billed| self.coverage(billed).is_some())
            && bills.iter().all(|(_, bills)| bills.is_sound());
        is_sound.then_some(()).ok_or_else(|| Rejection::Undecodable("bills out of order, or of an open day".to_owned()))
    }

    pub(super) fn hand_over(&mut self, index: u64, hand_over: HandOver) -> Result<Outcome, Rejection> {
        self.check_hand_over(&hand_over)?;
        let mut days = self.accounts.days.take().unwrap_or_else(|| self.leave_level_9());
        let HandOver { days: billed, bills, .. } = hand_over;
        let (first_day, open_day, is_last) = (billed.first_day, days.open_day(&billed), bills.is_empty());
        for (campaign_id, bills) in bills {
            // A line that a wrong clock has dated ahead must not make today look like a past day.
            let recent = bills.lines().filter(|line| line.day <= first_day.saturating_add(RECENT_DAYS + 1));
            for minute in recent.flat_map(|line| line.runs.last()).map(|run| run.minute) {
                self.track_day(campaign_id, |delivery| delivery.local_time.day(minute));
            }
            let budget_micros = self.campaign(campaign_id).map_or(0, |campaign| campaign.terms.budget_micros);
            self.hold_if_freed(campaign_id, self.complete_to_ms(), |state| {
                if let Some(account) = state.accounts.get_mut(campaign_id) {
                    let covers = |day, batch| days.covers(&billed, day, batch);
                    account.hand_over(bills, (first_day, open_day), covers, budget_micros);
                }
                state.bill_again(campaign_id);
            });
        }
        days.hand_over(&billed, is_last);
        days.revision = index;
        self.accounts.days = Some(days);
        Ok(Outcome::Done)
    }

    /// Makes a correction. It pauses a campaign that only inherited overdelivery has kept from serving, and whose terms
    /// are unchanged since, because its owner has long taken it for ended.
    pub(crate) fn hold_if_freed(
        &mut self,
        campaign_id: CampaignId,
        at_ms: UnixMillis,
        correct: impl FnOnce(&mut Self),
    ) {
        let was_stuck = self.campaign(campaign_id).zip(self.level_9.opening).is_some_and(|(campaign, opening)| {
            campaign.revision < opening.index
                && self.has_inherited_spend(campaign)
                && self.is_spent(campaign_id)
                && self.runs_ms(campaign_id).end > at_ms
        });
        correct(self);
        if was_stuck && !self.is_spent(campaign_id) && !is_broken("correction-serves") {
            let author = StateAuthor { name: HELD_BY.to_owned(), is_operator: true, at_ms };
            self.catalogue.set_state(campaign_id, CampaignState::Paused);
            self.note_stop(campaign_id, at_ms);
            self.catalogue.set_author(campaign_id, Arc::new(author));
        }
    }

    /// Whether the total budget is exhausted. The margin derives from the total budget alone, as in earlier releases,
    /// because this detects campaigns that those releases stopped.
    fn is_spent(&self, campaign_id: CampaignId) -> bool {
        self.campaign(campaign_id).is_some_and(|campaign| {
            let left_micros = campaign.terms.budget_micros.saturating_sub(self.spent_micros(campaign));
            left_micros < campaign.terms.cost_per_click_micros.max(campaign.terms.budget_micros / WITHHELD_PARTS).max(1)
        })
    }
}
