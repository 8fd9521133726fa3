//! Keeps the accounts of campaigns in step with their clicks, their terms and their final bills.

use std::collections::BTreeMap;
use std::sync::Arc;

use clicktally_proto::command::{BILLED_LATE_PER_COMMAND_MAX, FinalBill, Outcome, Rejection, StateAuthor};
use clicktally_proto::delivery::{CampaignState, Delivery};
use clicktally_proto::event_time::{Minute, UnixMillis};
use clicktally_proto::fault::is_broken;
use clicktally_proto::identity::ids::CampaignId;
use clicktally_proto::money::{Currency, Micros, WITHHELD_PARTS, price_of};

use crate::accounts::{Account, Charged, HELD_BY, LineTerms, Opening, utc_day};
use crate::catalogue::{Campaign, StopRule, TotalBudget};
use crate::credits::CountedTo;
use crate::group_state::GroupState;

/// How far the shards had counted before the clicks that are charged.
pub(super) struct CountedBefore {
    offsets: CountedTo,
    complete_to_ms: UnixMillis,
}

/// Adds imported clicks to the spend, up to the budget. Imported clicks that do not fit are given away.
fn with_imported(spent_micros: Micros, imported_micros: Micros, budget_micros: Option<Micros>) -> Micros {
    let left_micros = budget_micros.unwrap_or(Micros::MAX).saturating_sub(spent_micros).max(0);
    spent_micros.saturating_add(if is_broken("imports-spend-nothing") { 0 } else { imported_micros.min(left_micros) })
}

impl GroupState {
    /// Whether the group keeps accounts, so that clicks which are given away use up no budget.
    pub fn keeps_accounts(&self) -> bool {
        self.accounts.opening.is_some()
    }

    /// Whether a bill with this open day can replace the group's own figures. The open day must be after the day of the
    /// opening, whose accounts are incomplete.
    pub fn has_accounts_from(&self, open_day: u32) -> bool {
        self.accounts.opening.is_some_and(|opening| opening.day < open_day)
    }

    /// The stream's spend, recent imports and what is billed late, including the clicks that are given away.
    pub fn gross_micros(&self, campaign: &Campaign) -> Micros {
        self.charged(campaign).gross_micros.saturating_add(self.billed_late.imported_micros(campaign.terms.campaign_id))
    }

    /// What counts against a campaign's total budget: what it is billed, or will be.
    pub fn spent_micros(&self, campaign: &Campaign) -> Micros {
        let (campaign_id, charged) = (campaign.terms.campaign_id, self.charged(campaign));
        let account = self.accounts.get(campaign_id);
        let spent_micros = account.map_or(charged.gross_micros, |account| account.spent_micros(charged));
        with_imported(spent_micros, self.billed_late.imported_micros(campaign_id), Some(campaign.terms.budget_micros))
    }

    /// Whether [`GroupState::spent_micros`] may include overdelivery that no bill has corrected yet.
    pub fn has_inherited_spend(&self, campaign: &Campaign) -> bool {
        let account = self.accounts.get(campaign.terms.campaign_id);
        account.map_or(campaign.spend_micros > 0, |account| account.has_inherited)
    }

    /// The total budget and spend that pacing divides among the days of a flight. Pacing is replicated, so without
    /// accounts this uses the gross spend, as older builds do.
    pub fn paced_budget(&self, campaign: &Campaign) -> TotalBudget {
        let spent_micros = if self.keeps_accounts() { self.spent_micros(campaign) } else { campaign.spend_micros };
        TotalBudget { budget_micros: campaign.terms.budget_micros, spent_micros }
    }

    /// The spend of the local day that contains `at_ms`, assuming that the campaign gets this delivery at that time.
    pub fn spent_today_micros(&self, campaign_id: CampaignId, delivery: &Delivery, at_ms: UnixMillis) -> Micros {
        if let Some((campaign, mut account)) = self.campaign(campaign_id).zip(self.accounts.get(campaign_id).cloned()) {
            if self.daily_budget_micros(campaign_id).is_none() {
                account.begin_daily_budget(&delivery.local_time, Minute::of(at_ms));
            }
            let day = delivery.day_at(at_ms);
            let (spent_micros, imported_micros) =
                (account.spent_on_micros(day, self.charged(campaign)), self.billed_late.imported_on(campaign_id, day));
            return with_imported(spent_micros, imported_micros, self.daily_budget_micros(campaign_id));
        }
        let days = self.delivered(campaign_id).into_iter().flat_map(|delivered| delivered.days());
        days.filter(|(day, _)| *day == delivery.day_at(at_ms)).map(|(_, micros)| micros).max().unwrap_or(0)
    }

    pub(super) fn daily_budget_micros(&self, campaign_id: CampaignId) -> Option<Micros> {
        self.delivered(campaign_id)?.delivery.daily_budget_micros
    }

    fn charged(&self, campaign: &Campaign) -> Charged {
        let nightly_credit_micros = self.billed_late.credit(campaign.terms.campaign_id).micros;
        let gross_micros = campaign.spend_micros.saturating_add(self.billed_late_micros(campaign.terms.campaign_id));
        Charged { gross_micros, nightly_credit_micros }
    }

    pub(super) fn keep_accounts(&mut self, index: u64, at_ms: UnixMillis, free_after_ms: Option<u64>) -> Outcome {
        self.catalogue.stops.rule = Some(StopRule { free_after_ms, since_ms: at_ms });
        if !self.keeps_accounts() {
            self.accounts.opening = Some(Opening { index, day: utc_day(Minute::of(at_ms)) });
            for campaign_id in Vec::from_iter(self.campaigns().keys().copied()) {
                self.note_stop(campaign_id, at_ms);
            }
        }
        if self.follows_flights() {
            self.catalogue.stops.limit_to_rule();
        }
        Outcome::Done
    }

    /// The account that a campaign would get now. `None` while the group keeps none.
    fn new_account(&self, campaign: &Campaign) -> Option<Account> {
        let days = self.delivered(campaign.terms.campaign_id).into_iter().flat_map(|delivered| delivered.days());
        Some(Account::open(self.accounts.opening?.day, campaign.spend_micros > 0, days))
    }

    pub(super) fn open_account(&mut self, campaign_id: CampaignId) {
        if self.accounts.get(campaign_id).is_none()
            && let Some(account) = self.campaign(campaign_id).and_then(|campaign| self.new_account(campaign))
        {
            self.accounts.restore(campaign_id, Arc::new(account));
        }
    }

    /// Changes the campaign's account, if it has one, and bills it again. Call it after any change of the gross spend.
    pub(super) fn change_account(&mut self, campaign_id: CampaignId, change: impl FnOnce(&mut Account, Charged)) {
        let Some(charged) = self.campaign(campaign_id).map(|campaign| self.charged(campaign)) else { return };
        let Some(account) = self.accounts.get_mut(campaign_id) else { return };
        change(account, charged);
        account.bill_again(charged);
        if let Some(delivered) = self.catalogue.delivered_mut(campaign_id) {
            let daily_micros = delivered.delivery.daily_budget_micros;
            let imported_on = |day| self.billed_late.imported_on(campaign_id, day);
            delivered
                .set_days(|day| with_imported(account.spent_on_micros(day, charged), imported_on(day), daily_micros));
        }
    }

    pub(super) fn bill_again(&mut self, campaign_id: CampaignId) {
        self.change_account(campaign_id, |_, _| {});
    }

    pub(super) fn counted_before(&self) -> CountedBefore {
        CountedBefore { offsets: self.shards.counted_to(), complete_to_ms: self.complete_to_ms() }
    }

    /// Charges clicks of one minute under the terms in force.
    pub(super) fn charge(
        &mut self,
        campaign_id: CampaignId,
        minute: Minute,
        clicks: u64,
        micros: Micros,
        before: &CountedBefore,
    ) {
        let Some(campaign) = self.campaign(campaign_id) else { return };
        let delivery = self.delivered(campaign_id).map(|delivered| &*delivered.delivery);
        let is_paced = delivery.is_some_and(Delivery::is_paced);
        let price_micros = campaign.terms.cost_per_click_micros;
        let terms = LineTerms {
            revision: campaign.revision,
            budget_micros: if self.catalogue.stops.is_enacted(campaign_id) { 0 } else { campaign.terms.budget_micros },
            daily_budget_micros: delivery.and_then(|delivery| delivery.daily_budget_micros),
            local_day: delivery.map(|Delivery { local_time, .. }| {
                let day = local_time.day(minute);
                (day, local_time.begins(day))
            }),
            step_micros: if price_of(clicks, price_micros) == Some(micros) { price_micros } else { 1 },
        };
        self.open_account(campaign_id);
        self.catalogue.spend(campaign_id, minute, clicks, micros);
        if micros > 0 && self.keeps_accounts() {
            self.change_account(campaign_id, |account, _| account.charge(minute, terms, micros, &before.offsets));
        }
        if is_paced
            && let Some(total) = self.campaign(campaign_id).map(|campaign| self.paced_budget(campaign))
            && let Some(delivered) = self.catalogue.delivered_mut(campaign_id)
        {
            delivered.pace(total, before.complete_to_ms);
        }
    }

    /// Starts the campaign's daily budget. Call it when terms with a daily budget replace terms without one, at
    /// `at_ms`.
    pub(super) fn begin_daily_budget(&mut self, campaign_id: CampaignId, at_ms: UnixMillis) {
        if let Some(charged) = self.campaign(campaign_id).map(|campaign| self.charged(campaign))
            && let Some(account) = self.accounts.get_mut(campaign_id).filter(|_| !is_broken("first-day-forgotten"))
            && let Some(delivered) = self.catalogue.delivered_mut(campaign_id)
        {
            account.begin_daily_budget(&delivered.delivery.local_time, Minute::of(at_ms));
            delivered.begin_day(at_ms, account.spent_on_micros(delivered.delivery.day_at(at_ms), charged));
            self.bill_again(campaign_id);
        }
    }

    /// The bills for the next command: the final bills that this group's accounts have not applied yet.
    pub fn final_bill_changes(
        &self,
        open_day: u32,
        bills: &BTreeMap<(CampaignId, Currency), FinalBill>,
    ) -> Vec<(CampaignId, FinalBill)> {
        let needed = self.campaigns().iter().filter_map(|(&campaign_id, campaign)| {
            let bill = bills.get(&(campaign_id, campaign.terms.currency)).copied().unwrap_or_default();
            let is_needed = match self.accounts.get(campaign_id) {
                Some(account) => account.needs_bill(open_day, bill),
                None => self.new_account(campaign)?.needs_bill(open_day, bill),
            };
            is_needed.then_some((campaign_id, bill))
        });
        needed.take(BILLED_LATE_PER_COMMAND_MAX).collect()
    }

    pub(super) fn set_final_bills(
        &mut self,
        index: u64,
        expected_revision: u64,
        open_day: u32,
        bills: &[(CampaignId, FinalBill)],
        at_ms: UnixMillis,
    ) -> Result<Outcome, Rejection> {
        self.check_billed(expected_revision, Vec::from_iter(bills.iter().map(|(campaign_id, _)| *campaign_id)))?;
        self.billed_late.set_revision(index);
        for &(campaign_id, bill) in bills {
            self.open_account(campaign_id);
            let was_stuck = self.is_stuck(campaign_id, at_ms);
            self.change_account(campaign_id, |account, charged| account.take_bill(open_day, bill, charged));
            if was_stuck && !self.is_spent(campaign_id) && !is_broken("correction-serves") {
                let author = StateAuthor { name: HELD_BY.to_owned(), is_operator: true, at_ms };
                self.catalogue.set_state(campaign_id, CampaignState::Paused);
                self.note_stop(campaign_id, at_ms);
                self.catalogue.set_author(campaign_id, Arc::new(author));
            }
        }
        Ok(Outcome::Done)
    }

    /// Whether the total budget is exhausted. The margin derives from the total budget alone, as in earlier releases,
    /// because this detects campaigns that those releases stopped.
    fn is_spent(&self, campaign_id: CampaignId) -> bool {
        self.campaign(campaign_id).is_some_and(|campaign| {
            let left_micros = campaign.terms.budget_micros.saturating_sub(self.spent_micros(campaign));
            left_micros < campaign.terms.cost_per_click_micros.max(campaign.terms.budget_micros / WITHHELD_PARTS).max(1)
        })
    }

    /// Whether only inherited spend keeps the campaign from serving, and its terms are unchanged since the accounts
    /// were opened.
    fn is_stuck(&self, campaign_id: CampaignId, now_ms: UnixMillis) -> bool {
        let (Some(campaign), Some(opening)) = (self.campaign(campaign_id), self.accounts.opening) else { return false };
        campaign.revision < opening.index
            && self.has_inherited_spend(campaign)
            && self.is_spent(campaign_id)
            && self.runs_ms(campaign_id).end > now_ms
    }
}
