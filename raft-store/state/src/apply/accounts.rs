//! Keeps the accounts of campaigns in step with their clicks and their terms, and reads them.

use std::collections::BTreeSet;
use std::sync::Arc;

use clicktally_proto::account::{Amounts, LateCharge, LineTerms, Run, utc_day};
use clicktally_proto::delivery::{Delivery, LocalDay};
use clicktally_proto::event_time::{Minute, UnixMillis};
use clicktally_proto::fault::is_broken;
use clicktally_proto::identity::ids::CampaignId;
use clicktally_proto::identity::shard_key::ShardId;
use clicktally_proto::money::Micros;
use clicktally_proto::region::LateClicks;
use clicktally_proto::signed_price::click_price;

use super::priced_runs::CampaignSpend;
use crate::accounts::{Account, InForce, Terms};
use crate::catalogue::{Campaign, TotalBudget};
use crate::group_state::GroupState;

/// A campaign's terms before an edit.
pub(super) struct FormerTerms {
    terms: Terms,
    delivery: Option<Arc<Delivery>>,
}

impl GroupState {
    /// The campaign's figures: those of its bills, and of the clicks that the stream has charged since.
    pub fn amounts(&self, campaign: &Campaign) -> Amounts {
        self.accounts.get(campaign.terms.campaign_id).map_or_else(|| self.level_9_amounts(campaign), Account::amounts)
    }

    /// What counts against a campaign's total budget: what it is billed, or will be.
    pub fn spent_micros(&self, campaign: &Campaign) -> Micros {
        self.amounts(campaign).billed_micros
    }

    /// Whether [`GroupState::spent_micros`] may include overdelivery that no bill has corrected yet.
    pub fn has_inherited_spend(&self, campaign: &Campaign) -> bool {
        match self.accounts.get(campaign.terms.campaign_id) {
            Some(account) => account.unitemised.is_some_and(|unitemised| unitemised.is_inherited),
            None => self.level_9_has_inherited(campaign),
        }
    }

    /// The total budget and spend that pacing divides among the days of a flight. Pacing is replicated, so without
    /// accounts this uses the gross spend, as older builds do.
    pub fn paced_budget(&self, campaign: &Campaign) -> TotalBudget {
        let has_accounts = self.hands_over_days() || self.keeps_accounts();
        let spent_micros = if has_accounts { self.spent_micros(campaign) } else { campaign.spend_micros };
        TotalBudget { budget_micros: campaign.terms.budget_micros, spent_micros }
    }

    /// The spend of the local day that contains `at_ms`, assuming that the campaign gets this delivery at that time.
    pub fn spent_today_micros(&self, campaign_id: CampaignId, delivery: &Delivery, at_ms: UnixMillis) -> Micros {
        match self.campaign(campaign_id).zip(self.accounts.get(campaign_id)) {
            Some((campaign, account)) => {
                account.walk(campaign.terms.budget_micros).spent_on_micros(delivery.day_at(at_ms), &delivery.local_time)
            }
            None => self.level_9_spent_today_micros(campaign_id, delivery, at_ms),
        }
    }

    /// Divides a shard's late clicks into the fields `late` and `late_charges` of its checkpoint.
    pub fn late_clicks(&self, shard: ShardId, late: Vec<LateCharge>) -> (Vec<LateClicks>, Vec<LateCharge>) {
        if self.hands_over_days() {
            (Vec::new(), late)
        } else {
            (LateClicks::owed(&late, self.owed_from_ms(shard)), Vec::new())
        }
    }

    pub(crate) fn in_force(&self, campaign: &Campaign) -> InForce<'_> {
        let Campaign { terms, .. } = campaign;
        let delivery = self.delivered(terms.campaign_id).map(|delivered| &*delivered.delivery);
        let terms = Terms {
            from_ms: terms.effective_from_ms,
            price_micros: terms.cost_per_click_micros,
            budget_micros: if self.catalogue.stops.is_enacted(terms.campaign_id) { 0 } else { terms.budget_micros },
            daily_budget_micros: delivery.and_then(|delivery| delivery.daily_budget_micros),
        };
        InForce { terms, zone: delivery.map(|delivery| &delivery.local_time) }
    }

    /// The price and the line of a campaign's clicks of this minute. See [`crate::accounts::Account::history`].
    pub(super) fn terms_of(
        &self,
        campaign_id: CampaignId,
        minute: Minute,
        counted_at: Option<(usize, u64)>,
    ) -> Option<(Micros, LineTerms)> {
        let now = self.in_force(self.campaign(campaign_id)?);
        let found = self.accounts.get(campaign_id).map_or(now, |account| account.history.of(now, minute, counted_at));
        Some((found.terms.price_micros, found.line_terms(minute)))
    }

    /// Charges a campaign's clicks that a shard has counted in their window, from `offset` on.
    pub(super) fn charge(
        &mut self,
        (shard, offset): (ShardId, u64),
        minute: Minute,
        spend: &CampaignSpend,
        at_ms: UnixMillis,
    ) {
        let CampaignSpend { campaign_id, clicks, spend_micros, terms, has_signed_prices, .. } = *spend;
        self.catalogue.spend(campaign_id, minute, clicks, spend_micros);
        if let Some(days) = self.accounts.days.as_mut().filter(|_| spend_micros > 0) {
            let batch = days.charge(utc_day(minute), shard.salt().into(), offset, None);
            let Some(account) = self.accounts.get_mut(campaign_id) else { return };
            account.has_signed_prices |= has_signed_prices;
            match account.charge(minute, terms, batch, &spend.runs) {
                None => self.bill_again(campaign_id),
                Some(billed_micros) if billed_micros == spend_micros => {}
                Some(billed_micros) => {
                    let delivered = self.catalogue.delivered_mut(campaign_id);
                    delivered.into_iter().for_each(|delivered| delivered.correct(minute, billed_micros - spend_micros));
                }
            }
        }
        self.pace(campaign_id, at_ms);
    }

    /// Charges late clicks, which arrived by `at_ms`, each by the terms of its own minute.
    pub(super) fn charge_late(&mut self, shard: ShardId, late: &[LateCharge], at_ms: UnixMillis) {
        // A mirror sends all that its region still has into an adopted topic, and budgets have paid for that.
        let adopted = self.adoptions.last().filter(|_| self.owed_from_ms(shard).is_some());
        let from_ms = adopted.map_or(0, |adoption| adoption.decision.at_ms);
        let mut charged = BTreeSet::new();
        for &LateCharge { campaign_id, minute, ad_id, signed_price, clicks, offset } in late {
            if let Some((price_micros, terms)) = self.terms_of(campaign_id, minute, None)
                && (price_micros > 0 && minute.end_ms() > from_ms && !is_broken("late-uncharged"))
                && let Some(days) = &mut self.accounts.days
            {
                let batch = days.charge(utc_day(minute), shard.salt().into(), offset, Some(at_ms));
                let run = Run::of(minute, ad_id, click_price(signed_price, price_micros), clicks);
                if let Some(account) = self.accounts.get_mut(campaign_id) {
                    account.has_signed_prices |= run.price_micros < price_micros;
                    account.charge(minute, terms, batch, &[run]);
                }
                self.track_day(campaign_id, |delivery| delivery.local_time.day(minute));
                charged.insert(campaign_id);
            }
        }
        for campaign_id in charged {
            self.bill_again(campaign_id);
            self.pace(campaign_id, self.complete_to_ms());
        }
    }

    /// `complete_to_ms`: the group's completeness time before the clicks that were charged.
    pub(crate) fn pace(&mut self, campaign_id: CampaignId, complete_to_ms: UnixMillis) {
        if self.delivered(campaign_id).is_some_and(|delivered| delivered.delivery.is_paced())
            && let Some(total) = self.campaign(campaign_id).map(|campaign| self.paced_budget(campaign))
            && let Some(delivered) = self.catalogue.delivered_mut(campaign_id)
        {
            delivered.pace(total, complete_to_ms);
        }
    }

    /// Lets checks see the spend of a local day. [`GroupState::bill_again`] must follow.
    pub(super) fn track_day(&mut self, campaign_id: CampaignId, day: impl FnOnce(&Delivery) -> LocalDay) {
        if let Some(delivered) = self.catalogue.delivered_mut(campaign_id) {
            delivered.open_day(day(&delivered.delivery));
        }
    }

    /// Brings the campaign's amounts and the spend of its local days up to date.
    pub(super) fn bill_again(&mut self, campaign_id: CampaignId) {
        let budget_micros = self.campaign(campaign_id).map_or(0, |campaign| campaign.terms.budget_micros);
        let Some(walk) = self.accounts.get_mut(campaign_id).map(|account| account.bill_again(budget_micros)) else {
            return;
        };
        if let Some(delivered) = self.catalogue.delivered_mut(campaign_id) {
            let delivery = Arc::clone(&delivered.delivery);
            delivered.set_days(|day| walk.spent_on_micros(day, &delivery.local_time));
        }
    }

    /// Call it before the campaign's terms are replaced. `None` for a new campaign.
    pub(super) fn former_terms(&self, campaign_id: CampaignId) -> Option<FormerTerms> {
        let delivery = self.delivered(campaign_id).map(|delivered| Arc::clone(&delivered.delivery));
        Some(FormerTerms { terms: self.in_force(self.campaign(campaign_id)?).terms, delivery })
    }

    /// Call it after the campaign has got terms that begin at `from_ms`.
    pub(super) fn follow_terms(&mut self, campaign_id: CampaignId, former: Option<FormerTerms>, from_ms: UnixMillis) {
        let counted_to = self.shards.counted_to();
        let delivery = self.delivered(campaign_id).map(|delivered| Arc::clone(&delivered.delivery));
        let Some((FormerTerms { terms, delivery: former }, account)) = former.zip(self.accounts.get_mut(campaign_id))
        else {
            let mut account = Account::default();
            account.history.known_from = counted_to;
            self.accounts.insert(campaign_id, Arc::new(account));
            return;
        };
        let [former_zone, zone] = [&former, &delivery].map(|delivery| delivery.as_ref().map(|known| &known.local_time));
        account.history.replace(InForce { terms, zone: former_zone }, zone, counted_to);
        self.track_day(campaign_id, |delivery| delivery.day_at(from_ms));
        self.bill_again(campaign_id);
        let has_daily_budget = delivery.is_some_and(|delivery| delivery.daily_budget_micros.is_some());
        if (former.is_none() || has_daily_budget && terms.daily_budget_micros.is_none())
            && let Some(delivered) = self.catalogue.delivered_mut(campaign_id)
        {
            delivered.begin_day(from_ms, delivered.spent_on_day_of(from_ms));
        }
    }
}
