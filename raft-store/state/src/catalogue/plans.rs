//! Terms that come into force later.
//!
//! A plan either replaces all terms, or sets some fields. Both are kept as whole terms. A plan of fields is merged anew
//! whenever the terms before it change, so it undoes no edit of another field. An edit that cuts a budget also
//! revises the plans that would raise that budget again.

use std::collections::BTreeMap;
use std::sync::Arc;

use clicktally_proto::command::{CampaignTerms, PlannedTerms, TermsFields};
use clicktally_proto::delivery::{Delivery, LocalTime};
use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::fault::is_broken;
use clicktally_proto::identity::ids::CampaignId;
use clicktally_proto::money::Micros;

use super::Catalogue;
use crate::limits::PLANNED_TERMS_MAX;

const TOTAL: &str = "budget";
const DAILY: &str = "delivery.daily_budget";

/// The budgets of a campaign. An absent daily budget is `Micros::MAX`, so setting the first one is a cut.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Budgets {
    total_micros: Micros,
    daily_micros: Micros,
}

impl Budgets {
    fn of(terms: &CampaignTerms, delivery: Option<&Delivery>) -> Budgets {
        let daily_micros = delivery.and_then(|delivery| delivery.daily_budget_micros).unwrap_or(Micros::MAX);
        Budgets { total_micros: terms.budget_micros, daily_micros }
    }

    fn micros(self, field: &str) -> Micros {
        if field == TOTAL { self.total_micros } else { self.daily_micros }
    }
}

fn key_of(terms: &CampaignTerms) -> PlannedTerms {
    PlannedTerms { campaign_id: terms.campaign_id, effective_from_ms: terms.effective_from_ms }
}

impl Catalogue {
    /// All planned terms, ordered by campaign and start time.
    pub fn planned(&self) -> &BTreeMap<PlannedTerms, Arc<CampaignTerms>> {
        &self.planned
    }

    /// The fields of the plans that do not replace all terms.
    pub fn planned_fields(&self) -> &BTreeMap<PlannedTerms, TermsFields> {
        &self.planned_fields
    }

    /// The plans of one campaign, in the order of their times.
    pub fn planned_of(&self, campaign_id: CampaignId) -> impl Iterator<Item = &Arc<CampaignTerms>> {
        let at = |effective_from_ms| PlannedTerms { campaign_id, effective_from_ms };
        self.planned.range(at(0)..=at(UnixMillis::MAX)).map(|(_, terms)| terms)
    }

    /// The campaign's earliest plan, if it begins before this time.
    pub(crate) fn planned_before(&self, campaign_id: CampaignId, time_ms: UnixMillis) -> Option<PlannedTerms> {
        self.planned_of(campaign_id).next().map(|first| key_of(first)).filter(|plan| plan.effective_from_ms < time_ms)
    }

    pub(crate) fn is_full_of_planned(&self, plan: &PlannedTerms) -> bool {
        self.planned.len() >= PLANNED_TERMS_MAX && !self.planned.contains_key(plan)
    }

    /// Stores planned terms. Without `fields`, they replace any plan for the same time. With `fields`, they are merged
    /// into that plan.
    pub(crate) fn plan(
        &mut self,
        mut terms: CampaignTerms,
        mut delivery: Option<Arc<Delivery>>,
        mut fields: Option<TermsFields>,
    ) {
        let plan = key_of(&terms);
        let earlier_fields = self.planned_fields.get(&plan).copied();
        if let Some((new_fields, (earlier, earlier_delivery))) = fields.zip(self.take_planned(&plan)) {
            terms = new_fields.merge_terms(&earlier, &terms);
            delivery = match (earlier_delivery, delivery) {
                (Some(earlier), Some(new)) => Some(Arc::new(new_fields.merge_delivery(&earlier, &new))),
                (earlier, new) => earlier.or(new),
            };
            fields = earlier_fields.map(|earlier| earlier.and(new_fields));
        }
        self.planned.insert(plan, Arc::new(terms));
        self.planned_fields.extend(fields.map(|fields| (plan, fields)));
        self.deliveries.plan(plan, delivery);
    }

    /// Takes terms out of the plans.
    pub(crate) fn take_planned(&mut self, plan: &PlannedTerms) -> Option<(Arc<CampaignTerms>, Option<Arc<Delivery>>)> {
        let terms = self.planned.remove(plan)?;
        self.planned_fields.remove(plan);
        Some((terms, self.deliveries.take_planned(plan)))
    }

    /// Merges each plan of single fields again with the terms that precede it. Call it after each change of the
    /// campaign's terms or plans.
    pub(crate) fn merge_plans(&mut self, campaign_id: CampaignId) {
        let plans = Vec::from_iter(self.planned_of(campaign_id).cloned());
        let Some(campaign) = self.get(campaign_id).filter(|_| !plans.is_empty()) else { return };
        let mut terms = Arc::new(campaign.terms.clone());
        let in_force = self.delivered(campaign_id).map(|delivered| Arc::clone(&delivered.delivery));
        let mut delivery = in_force.unwrap_or_else(|| Arc::new(Delivery::always(LocalTime::utc())));
        for mut planned in plans {
            let plan = key_of(&planned);
            if let Some(fields) = self.planned_fields.get(&plan).filter(|_| !is_broken("plan-undoes-edit")) {
                planned = Arc::new(fields.merge_terms(&terms, &planned));
                self.planned.insert(plan, Arc::clone(&planned));
                let own = self.deliveries.planned(&plan).filter(|_| fields.has_delivery());
                let merged = own.map(|own| Arc::new(fields.merge_delivery(&delivery, own)));
                self.deliveries.plan(plan, merged);
            }
            terms = planned;
            delivery = self.deliveries.planned(&plan).cloned().unwrap_or(delivery);
        }
    }

    /// The budgets in force. Both are 0 for an unknown campaign.
    pub(crate) fn budgets(&self, campaign_id: CampaignId) -> Budgets {
        let delivery = self.delivered(campaign_id).map(|delivered| &*delivered.delivery);
        self.get(campaign_id).map(|campaign| Budgets::of(&campaign.terms, delivery)).unwrap_or_default()
    }

    /// Revises the campaign's plans after an edit, so that none raises a budget that the edit has cut. `before` has the
    /// budgets that the edit replaced. Enacted and restored terms are no edits: the plans after them are meant to follow.
    pub(crate) fn keep_cuts(&mut self, campaign_id: CampaignId, before: Budgets) {
        let now = self.budgets(campaign_id);
        for field in [TOTAL, DAILY] {
            if now.micros(field) < before.micros(field) && !is_broken("plan-undoes-cut") {
                self.keep_cut(campaign_id, field, now.micros(field));
                self.merge_plans(campaign_id);
            }
        }
    }

    /// A plan that would exceed the cut stops setting that budget, so it also follows a later raise. If an earlier plan
    /// sets a lower budget, the plan must still end that period, so it sets the amount of the cut instead.
    fn keep_cut(&mut self, campaign_id: CampaignId, field: &str, cut_micros: Micros) {
        let mut follows_lower_plan = false;
        for terms in Vec::from_iter(self.planned_of(campaign_id).cloned()) {
            let plan = key_of(&terms);
            let delivery = self.deliveries.planned(&plan).cloned();
            let all = TermsFields::of(|name| delivery.is_some() || !name.starts_with("delivery."));
            let fields = self.planned_fields.get(&plan).copied().unwrap_or(all);
            if !fields.has(field) {
                continue;
            }
            let others = TermsFields::of(|name| name != field && fields.has(name));
            if Budgets::of(&terms, delivery.as_deref()).micros(field) <= cut_micros {
                follows_lower_plan = true;
            } else if follows_lower_plan && field == TOTAL {
                self.planned.insert(plan, Arc::new(CampaignTerms { budget_micros: cut_micros, ..(*terms).clone() }));
            } else if follows_lower_plan {
                let daily_budget_micros = Some(cut_micros);
                let cut = delivery.map(|own| Arc::new(Delivery { daily_budget_micros, ..(*own).clone() }));
                self.deliveries.plan(plan, cut);
            } else if others == TermsFields::default() {
                self.take_planned(&plan);
            } else {
                self.planned_fields.insert(plan, others);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn terms(effective_from_ms: UnixMillis, price_micros: Micros, budget_micros: Micros) -> CampaignTerms {
        CampaignTerms { effective_from_ms, ..CampaignTerms::plain(7, price_micros, budget_micros) }
    }

    fn daily(daily_budget_micros: Option<Micros>) -> Arc<Delivery> {
        Arc::new(Delivery { daily_budget_micros, ..Delivery::always(LocalTime::utc()) })
    }

    fn only(field: &str) -> TermsFields {
        TermsFields::of(|name| name == field)
    }

    fn edit(catalogue: &mut Catalogue, budget_micros: Micros, daily_micros: Option<Micros>) {
        let before = catalogue.budgets(7);
        let revision = catalogue.get(7).map_or(1, |campaign| campaign.revision + 1);
        catalogue.set_terms(terms(0, 1, budget_micros), Some(daily(daily_micros)), revision);
        catalogue.merge_plans(7);
        catalogue.keep_cuts(7, before);
    }

    /// The time, price, budget and own daily budget of each plan.
    fn planned(catalogue: &Catalogue) -> Vec<(UnixMillis, Micros, Micros, Option<Micros>)> {
        let row = |(plan, terms): (&PlannedTerms, &Arc<CampaignTerms>)| {
            let daily_micros = catalogue.deliveries.planned(plan).and_then(|own| own.daily_budget_micros);
            (plan.effective_from_ms, terms.cost_per_click_micros, terms.budget_micros, daily_micros)
        };
        catalogue.planned().iter().map(row).collect()
    }

    #[test]
    fn a_plan_of_all_terms_keeps_its_price_and_follows_a_cut_and_the_next_raise() {
        let mut catalogue = Catalogue::default();
        edit(&mut catalogue, 1_000, None);
        catalogue.plan(terms(100, 2, 2_000), Some(daily(None)), None);
        edit(&mut catalogue, 1_500, None);
        assert_eq!(planned(&catalogue), [(100, 2, 2_000, None)], "a raise leaves the plan");
        edit(&mut catalogue, 1_500, Some(50));
        assert_eq!(planned(&catalogue), [(100, 2, 2_000, Some(50))], "a first daily budget is a cut");
        edit(&mut catalogue, 10, Some(50));
        assert_eq!(planned(&catalogue), [(100, 2, 10, Some(50))]);
        edit(&mut catalogue, 500, Some(60));
        assert_eq!(planned(&catalogue), [(100, 2, 500, Some(60))]);
    }

    #[test]
    fn a_cut_cancels_a_mere_raise_and_caps_the_plan_that_ends_a_lower_one() {
        let mut catalogue = Catalogue::default();
        edit(&mut catalogue, 1_000, Some(100));
        catalogue.plan(terms(100, 1, 3_000), None, Some(only(TOTAL)));
        let both = Some(only(TOTAL).and(only(DAILY)));
        catalogue.plan(terms(200, 1, 0), Some(daily(Some(5))), both);
        catalogue.plan(terms(300, 1, 1_000), Some(daily(Some(100))), both);
        edit(&mut catalogue, 400, Some(40));
        assert_eq!(planned(&catalogue), [(200, 1, 0, Some(5)), (300, 1, 400, Some(40))]);
    }
}
