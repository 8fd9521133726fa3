//! Keeps the accounts of level 9 in step with clicks, terms, verdicts and final bills.

use std::sync::Arc;

use clicktally_proto::account::{Amounts, Offsets, utc_day};
use clicktally_proto::command::{FinalBill, Outcome, Rejection};
use clicktally_proto::delivery::Delivery;
use clicktally_proto::event_time::{Minute, UnixMillis};
use clicktally_proto::identity::ids::CampaignId;
use clicktally_proto::judged_clicks::JudgedClick;
use clicktally_proto::money::{Micros, price_of};

use crate::catalogue::{Campaign, StopRule};
use crate::credits::{Charge, ChargedPrices, PriceChange, charge_of};
use crate::group_state::GroupState;
use crate::level_9::{Account, Charged, LineTerms, Opening};

/// How far the shards had counted before the clicks that are charged.
pub(crate) struct CountedBefore {
    offsets: Offsets,
    pub(crate) complete_to_ms: UnixMillis,
}

/// Adds imported clicks to the spend, up to the budget. Imported clicks that do not fit are given away.
fn with_imported(spent_micros: Micros, imported_micros: Micros, budget_micros: Option<Micros>) -> Micros {
    let left_micros = budget_micros.unwrap_or(Micros::MAX).saturating_sub(spent_micros).max(0);
    spent_micros.saturating_add(imported_micros.min(left_micros))
}

impl GroupState {
    /// Whether the group keeps accounts, so that clicks which are given away use up no budget.
    pub fn keeps_accounts(&self) -> bool {
        self.level_9.opening.is_some()
    }

    /// What final bills charge for late and imported clicks.
    pub fn billed_late_micros(&self, campaign: CampaignId) -> Micros {
        self.billed_late.micros(campaign)
    }

    /// The `expected_revision` for the next `Command::SetBilled`.
    pub fn billed_late_revision(&self) -> u64 {
        self.billed_late.revision()
    }

    pub(crate) fn level_9_amounts(&self, campaign: &Campaign) -> Amounts {
        let (campaign_id, charged) = (campaign.terms.campaign_id, self.charged(campaign));
        let (imported_micros, given_back) =
            (self.billed_late.imported_micros(campaign_id), self.given_back(campaign_id));
        let account = self.level_9.get(campaign_id);
        let spent_micros = account.map_or(charged.gross_micros, |account| account.spent_micros(charged));
        Amounts {
            billed_micros: with_imported(spent_micros, imported_micros, Some(campaign.terms.budget_micros)),
            gross_micros: charged.gross_micros.saturating_add(imported_micros),
            late_micros: self.billed_late.micros(campaign_id),
            given_back_micros: given_back.micros,
            given_back_clicks: given_back.clicks.cast_signed(),
        }
    }

    /// The part of the spend that is for recent imports.
    pub(super) fn level_9_imported_micros(&self, campaign: &Campaign) -> Micros {
        let charged = self.charged(campaign);
        let account = self.level_9.get(campaign.terms.campaign_id);
        self.level_9_amounts(campaign).billed_micros
            - account.map_or(charged.gross_micros, |own| own.spent_micros(charged))
    }

    pub(crate) fn level_9_has_inherited(&self, campaign: &Campaign) -> bool {
        let account = self.level_9.get(campaign.terms.campaign_id);
        account.map_or(campaign.spend_micros > 0, |account| account.has_inherited)
    }

    pub(crate) fn level_9_spent_today_micros(
        &self,
        campaign_id: CampaignId,
        delivery: &Delivery,
        at_ms: UnixMillis,
    ) -> Micros {
        if let Some((campaign, mut account)) = self.campaign(campaign_id).zip(self.level_9.get(campaign_id).cloned()) {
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

    pub(crate) fn daily_budget_micros(&self, campaign_id: CampaignId) -> Option<Micros> {
        self.delivered(campaign_id)?.delivery.daily_budget_micros
    }

    fn charged(&self, campaign: &Campaign) -> Charged {
        let nightly_credit_micros = self.billed_late.credit(campaign.terms.campaign_id).micros;
        let gross_micros = campaign.spend_micros.saturating_add(self.billed_late_micros(campaign.terms.campaign_id));
        Charged { gross_micros, nightly_credit_micros }
    }

    pub(crate) fn keep_accounts(&mut self, index: u64, at_ms: UnixMillis, free_after_ms: Option<u64>) -> Outcome {
        self.catalogue.stops.rule = Some(StopRule { free_after_ms, since_ms: at_ms });
        if !self.keeps_accounts() {
            self.level_9.opening = Some(Opening { index, day: utc_day(Minute::of(at_ms)) });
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
        Some(Account::open(self.level_9.opening?.day, campaign.spend_micros > 0, days))
    }

    pub(crate) fn open_account(&mut self, campaign_id: CampaignId) {
        if self.level_9.get(campaign_id).is_none()
            && let Some(account) = self.campaign(campaign_id).and_then(|campaign| self.new_account(campaign))
        {
            self.level_9.restore(campaign_id, Arc::new(account));
        }
    }

    /// Changes the campaign's account, if it has one, and bills it again. Call it after any change of the gross spend.
    pub(crate) fn change_account(&mut self, campaign_id: CampaignId, change: impl FnOnce(&mut Account, Charged)) {
        let Some(charged) = self.campaign(campaign_id).map(|campaign| self.charged(campaign)) else { return };
        let Some(account) = self.level_9.get_mut(campaign_id) else { return };
        change(account, charged);
        account.bill_again(charged);
        if let Some(delivered) = self.catalogue.delivered_mut(campaign_id) {
            let daily_micros = delivered.delivery.daily_budget_micros;
            let imported_on = |day| self.billed_late.imported_on(campaign_id, day);
            delivered
                .set_days(|day| with_imported(account.spent_on_micros(day, charged), imported_on(day), daily_micros));
        }
    }

    pub(crate) fn level_9_bill_again(&mut self, campaign_id: CampaignId) {
        self.change_account(campaign_id, |_, _| {});
    }

    pub(crate) fn counted_before(&self) -> CountedBefore {
        CountedBefore { offsets: self.shards.counted_to(), complete_to_ms: self.complete_to_ms() }
    }

    /// Charges clicks of one minute under the terms in force.
    pub(crate) fn level_9_charge(
        &mut self,
        campaign_id: CampaignId,
        minute: Minute,
        clicks: u64,
        micros: Micros,
        before: &CountedBefore,
    ) {
        let Some(campaign) = self.campaign(campaign_id) else { return };
        let delivery = self.delivered(campaign_id).map(|delivered| &*delivered.delivery);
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
        self.pace(campaign_id, before.complete_to_ms);
    }

    /// Starts the campaign's daily budget. Call it when terms with a daily budget replace terms without one, at
    /// `at_ms`.
    pub(crate) fn begin_daily_budget(&mut self, campaign_id: CampaignId, at_ms: UnixMillis) {
        if let Some(charged) = self.campaign(campaign_id).map(|campaign| self.charged(campaign))
            && let Some(account) = self.level_9.get_mut(campaign_id)
            && let Some(delivered) = self.catalogue.delivered_mut(campaign_id)
        {
            account.begin_daily_budget(&delivered.delivery.local_time, Minute::of(at_ms));
            delivered.begin_day(at_ms, account.spent_on_micros(delivered.delivery.day_at(at_ms), charged));
            self.level_9_bill_again(campaign_id);
        }
    }

    pub(crate) fn set_final_bills(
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
            self.hold_if_freed(campaign_id, at_ms, |state| {
                state.change_account(campaign_id, |account, charged| account.take_bill(open_day, bill, charged));
            });
        }
        Ok(Outcome::Done)
    }

    /// The campaign's price when each click was counted. `None`: nothing was charged, or it is not known any more.
    pub(crate) fn level_9_charges(&self, clicks: &[JudgedClick], oldest: Minute) -> Vec<Option<Charge>> {
        let Some(prices) = self.credits.prices() else { return vec![None; clicks.len()] };
        let changes = prices.changes_of(clicks.iter().map(|click| click.campaign_id));
        let charge = |click: &JudgedClick| {
            let JudgedClick { campaign_id, minute, shard, offset, .. } = *click;
            let was_skipped = self.skips(shard).is_some_and(|skips| skips.has_passed(self.log_id, offset));
            if minute < oldest || was_skipped || !prices.knows(shard, offset) {
                return None;
            }
            let micros = self.catalogue.price_micros(campaign_id);
            let now = Charge { micros, is_of_day: self.catalogue.delivered(campaign_id).is_some() };
            Some(charge_of(&changes[&campaign_id], shard, offset, now)).filter(|charge| charge.micros > 0)
        };
        clicks.iter().map(charge).collect()
    }

    /// Records the campaign's price before its terms are replaced, so that a later verdict credits what was charged.
    pub(crate) fn note_price(&mut self, index: u64, campaign_id: u64, new_price_micros: i64, has_new_delivery: bool) {
        let is_known = self.catalogue.get(campaign_id).is_some();
        let price_micros = self.catalogue.price_micros(campaign_id);
        let begins_days = has_new_delivery && self.catalogue.delivered(campaign_id).is_none();
        if is_known && price_micros == new_price_micros && !begins_days {
            return;
        }
        let counted_to = self.shards.counted_to();
        if let Some(prices) = self.credits.prices_mut() {
            prices.note(index, PriceChange { campaign_id, price_micros, begins_days, counted_to });
        }
    }

    /// Clears the price history when another raw topic is adopted. Its offsets start again, and all its clicks are
    /// counted after this point.
    pub(crate) fn forget_prices(&mut self) {
        if let Some(prices) = self.credits.prices_mut() {
            *prices = ChargedPrices::default();
        }
    }
}
