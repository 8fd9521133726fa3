//! Campaign terms and budgets, those in force and those planned.
//!
//! The rules here are those of every supported build: a replica of an older build applies the same entries. A newer
//! rule, such as "a currency never changes", is enforced by the proposer against the revision that it names in
//! `expected_revision` (`api/src/catalogue/campaigns.rs`).

use std::sync::Arc;

use clicktally_proto::command::{CampaignTerms, Outcome, PlannedTerms, Rejection, TermsFields};
use clicktally_proto::delivery::Delivery;
use clicktally_proto::fault::is_broken;
use clicktally_proto::identity::shard_key::Partitioner;
use clicktally_proto::limits::NAME_BYTES_MAX;

use crate::group_state::GroupState;
use crate::limits::{CAMPAIGNS_MAX, PLANNED_TERMS_MAX, REPLACED_TERMS_MAX};

impl GroupState {
    /// Validates terms and their delivery. Returns the campaign's current revision, or 0 for a new campaign.
    fn check_terms(&self, terms: &CampaignTerms, delivery: Option<&Delivery>) -> Result<u64, Rejection> {
        if terms.campaign_id == 0 || terms.advertiser_id == 0 {
            return Err(Rejection::ZeroId);
        }
        if terms.cost_per_click_micros < 0 || terms.budget_micros < 0 || terms.tolerance_micros < 0 {
            return Err(Rejection::NegativeAmount);
        }
        if delivery.is_some_and(|delivery| !delivery.is_sound()) {
            return Err(Rejection::BadDelivery);
        }
        if terms.name.len() > NAME_BYTES_MAX {
            return Err(Rejection::Limit(format!("{NAME_BYTES_MAX} bytes of name")));
        }
        let groups = self.settings.map_or(1, |settings| settings.groups);
        if Partitioner::new(groups).group(terms.campaign_id) != self.group {
            return Err(Rejection::ForeignCampaign(terms.campaign_id));
        }
        let revision_now = self.catalogue.get(terms.campaign_id).map_or(0, |campaign| campaign.revision);
        if terms.expected_revision.is_some_and(|expected| expected != revision_now) {
            return Err(Rejection::RevisionMoved(revision_now));
        }
        Ok(revision_now)
    }

    pub(super) fn set_campaign(&mut self, index: u64, terms: CampaignTerms) -> Result<Outcome, Rejection> {
        self.edit(index, terms, None)
    }

    /// Puts an edit in force. A cut of a budget also revises the plans that would raise that budget again.
    pub(super) fn edit(
        &mut self,
        index: u64,
        terms: CampaignTerms,
        delivery: Option<Delivery>,
    ) -> Result<Outcome, Rejection> {
        let campaign_id = terms.campaign_id;
        let before = self.catalogue.budgets(campaign_id);
        let outcome = self.agree(index, terms, delivery)?;
        if self.hands_over_days() {
            self.catalogue.keep_cuts(campaign_id, before);
        }
        Ok(outcome)
    }

    /// Puts terms in force at once. If `delivery` is `None`, the campaign keeps its current delivery.
    pub(super) fn agree(
        &mut self,
        index: u64,
        terms: CampaignTerms,
        delivery: Option<Delivery>,
    ) -> Result<Outcome, Rejection> {
        let revision_now = self.check_terms(&terms, delivery.as_ref())?;
        let current = self.catalogue.get(terms.campaign_id);
        let delivered = self.catalogue.delivered(terms.campaign_id);
        let is_same_delivery =
            delivery.as_ref().is_none_or(|new| delivered.is_some_and(|delivered| *delivered.delivery == *new));
        if current.is_some_and(|current| current.terms == terms) && is_same_delivery {
            return Ok(Outcome::CampaignSet { revision: revision_now });
        }
        if current.is_none() && self.catalogue.is_full() {
            return Err(Rejection::Limit(format!("{CAMPAIGNS_MAX} campaigns in one group; configure more groups")));
        }
        if let Some(due) = self.catalogue.planned_before(terms.campaign_id, terms.effective_from_ms) {
            return Err(Rejection::TermsDue(due));
        }
        self.replace_terms(index, terms, delivery.map(Arc::new))
    }

    pub(super) fn replace_terms(
        &mut self,
        index: u64,
        terms: CampaignTerms,
        delivery: Option<Arc<Delivery>>,
    ) -> Result<Outcome, Rejection> {
        if self.catalogue.is_full_of_replaced(terms.campaign_id) {
            return Err(Rejection::Limit(format!(
                "{REPLACED_TERMS_MAX} changed terms that wait for PostgreSQL; they are written once PostgreSQL is back"
            )));
        }
        self.note_price(index, terms.campaign_id, terms.cost_per_click_micros, delivery.is_some());
        let CampaignTerms { campaign_id, effective_from_ms, .. } = terms;
        let had_daily_budget = self.daily_budget_micros(campaign_id).is_some();
        let former = self.former_terms(campaign_id);
        let ran_ms = self.campaign(campaign_id).map(|_| self.runs_ms(campaign_id));
        self.catalogue.set_terms(terms, delivery, index);
        self.catalogue.merge_plans(campaign_id);
        self.note_flight(campaign_id, effective_from_ms, ran_ms);
        if self.hands_over_days() {
            self.follow_terms(campaign_id, former, effective_from_ms);
        } else if !had_daily_budget && self.daily_budget_micros(campaign_id).is_some() {
            self.begin_daily_budget(campaign_id, effective_from_ms);
        }
        Ok(Outcome::CampaignSet { revision: index })
    }

    /// Schedules terms for a later time. Only the given `fields` change; with `None` the plan replaces all terms.
    pub(super) fn plan_agreed(
        &mut self,
        terms: CampaignTerms,
        delivery: Option<Delivery>,
        fields: Option<TermsFields>,
    ) -> Result<Outcome, Rejection> {
        if self.check_terms(&terms, delivery.as_ref())? == 0 {
            return Err(Rejection::UnknownCampaign(terms.campaign_id));
        }
        let plan = PlannedTerms { campaign_id: terms.campaign_id, effective_from_ms: terms.effective_from_ms };
        if self.catalogue.is_full_of_planned(&plan) {
            return Err(Rejection::Limit(format!("{PLANNED_TERMS_MAX} planned terms in one group")));
        }
        self.catalogue.plan(terms, delivery.map(Arc::new), fields);
        self.catalogue.merge_plans(plan.campaign_id);
        Ok(Outcome::Done)
    }

    pub(super) fn cancel_terms(&mut self, plan: PlannedTerms) -> Outcome {
        let cancelled = self.catalogue.take_planned(&plan);
        self.catalogue.merge_plans(plan.campaign_id);
        cancelled.map_or(Outcome::AlreadyApplied, |_| Outcome::Done)
    }

    /// Puts planned terms in force, with this entry's index as their revision. On invoices the newest revision in
    /// effect wins, so they apply from their planned time on. A plan of all terms also overrides any edit since it was
    /// made.
    pub(super) fn enact_terms(&mut self, index: u64, plan: PlannedTerms) -> Result<Outcome, Rejection> {
        let PlannedTerms { campaign_id, effective_from_ms } = plan;
        let Some(terms) = self.catalogue.planned().get(&plan).cloned() else { return Ok(Outcome::AlreadyApplied) };
        let delivery = self.catalogue.planned_delivery(&plan).cloned();
        if let Some(due) = self.catalogue.planned_before(campaign_id, effective_from_ms) {
            return Err(Rejection::TermsDue(due));
        }
        let mut terms = Arc::unwrap_or_clone(terms);
        if is_broken("planned-price-forgotten")
            && let Some(former) = self.catalogue.get(campaign_id)
        {
            terms.cost_per_click_micros = former.terms.cost_per_click_micros;
        }
        let outcome = self.replace_terms(index, terms, delivery)?;
        self.catalogue.take_planned(&plan);
        Ok(outcome)
    }
}

#[cfg(test)]
mod tests {
    use clicktally_proto::delivery::LocalTime;
    use clicktally_proto::identity::shard_key::GroupId;

    use super::*;

    fn terms(budget_micros: i64, expected_revision: Option<u64>) -> CampaignTerms {
        CampaignTerms { expected_revision, ..CampaignTerms::plain(7, 500_000, budget_micros) }
    }

    #[test]
    fn a_stale_edit_is_a_conflict_and_changes_nothing() {
        let mut state = GroupState::new(GroupId(0));
        assert_eq!(state.set_campaign(5, terms(10, Some(0))), Ok(Outcome::CampaignSet { revision: 5 }));
        assert_eq!(state.set_campaign(6, terms(20, Some(4))), Err(Rejection::RevisionMoved(5)));
        assert_eq!(state.campaign(7).unwrap().terms.budget_micros, 10);
        assert_eq!(state.set_campaign(7, terms(20, Some(5))), Ok(Outcome::CampaignSet { revision: 7 }));
    }

    #[test]
    fn every_price_is_kept_from_the_first_report_on_until_postgresql_has_it() {
        let mut state = GroupState::new(GroupId(0));
        let held = |state: &GroupState| state.replaced_terms().keys().copied().collect::<Vec<_>>();
        state.set_campaign(5, terms(10, None)).unwrap();
        state.set_campaign(6, terms(20, None)).unwrap();
        assert!(held(&state).is_empty(), "as in builds that know no reports");
        assert_eq!(state.terms_exported(7, 6), Ok(Outcome::Done));
        (8..=10).for_each(|index| drop(state.set_campaign(index, terms(10 * i64::try_from(index).unwrap(), None))));
        assert_eq!(held(&state), [8, 9], "revision 6 is in PostgreSQL, 10 is in force");
        assert_eq!(state.replaced_terms()[&8].budget_micros, 80);
        assert_eq!(state.terms_exported(11, 8), Ok(Outcome::Done));
        assert_eq!(held(&state), [9]);
        assert_eq!(state.terms_exported(12, 7), Ok(Outcome::AlreadyApplied), "a slower writer");
        assert_eq!(state.terms_exported(13, 99), Ok(Outcome::Done));
        assert_eq!(state.exported_terms(), 13, "later terms are not reported yet");
        state.check().unwrap();
    }

    #[test]
    fn changes_that_postgresql_does_not_take_are_refused_at_a_limit_and_new_campaigns_are_not() {
        let mut state = GroupState::new(GroupId(0));
        state.terms_exported(1, 1).unwrap();
        let most = REPLACED_TERMS_MAX as u64;
        for index in 2..=2 + most {
            state.set_campaign(index, terms(i64::try_from(index).unwrap(), None)).unwrap();
        }
        let refused = state.set_campaign(most + 3, terms(1, None));
        assert!(matches!(&refused, Err(Rejection::Limit(why)) if why.contains("PostgreSQL")), "{refused:?}");
        state.set_campaign(most + 4, CampaignTerms { campaign_id: 8, ..terms(1, None) }).unwrap();
        state.terms_exported(most + 5, 2).unwrap();
        state.set_campaign(most + 6, terms(1, None)).unwrap();
    }

    #[test]
    fn planned_terms_hold_from_their_time_on_whatever_is_edited_until_then() {
        let mut state = GroupState::new(GroupId(0));
        let of = |budget_micros, effective_from_ms| CampaignTerms { effective_from_ms, ..terms(budget_micros, None) };
        let plan = |effective_from_ms| PlannedTerms { campaign_id: 7, effective_from_ms };
        assert_eq!(state.plan_agreed(of(10, 100), None, None), Err(Rejection::UnknownCampaign(7)));
        state.set_campaign(1, of(10, 50)).unwrap();
        for (budget, from_ms) in [(20, 100), (30, 200), (40, 300), (21, 100)] {
            assert_eq!(state.plan_agreed(of(budget, from_ms), None, None), Ok(Outcome::Done));
        }
        assert_eq!(
            (state.cancel_terms(plan(300)), state.cancel_terms(plan(300))),
            (Outcome::Done, Outcome::AlreadyApplied)
        );
        assert_eq!(state.set_campaign(5, of(11, 99)), Ok(Outcome::CampaignSet { revision: 5 }));
        assert_eq!(state.planned_terms(7).len(), 2, "an edit leaves the plans");
        state.check().unwrap();
        // Terms come into force one after the other.
        assert_eq!(state.set_campaign(6, of(12, 101)), Err(Rejection::TermsDue(plan(100))));
        assert_eq!(state.enact_terms(7, plan(200)), Err(Rejection::TermsDue(plan(100))));
        assert_eq!(state.enact_terms(8, plan(100)), Ok(Outcome::CampaignSet { revision: 8 }));
        assert_eq!(state.enact_terms(9, plan(100)), Ok(Outcome::AlreadyApplied));
        let campaign = state.campaign(7).unwrap();
        assert_eq!((campaign.revision, campaign.terms.budget_micros, campaign.terms.effective_from_ms), (8, 21, 100));
        assert_eq!(state.due_terms(199), []);
        assert_eq!(state.due_terms(200), [plan(200)]);
        state.check().unwrap();
    }

    fn delivery(daily_budget_micros: i64) -> Delivery {
        Delivery { daily_budget_micros: Some(daily_budget_micros), ..Delivery::always(LocalTime::utc()) }
    }

    #[test]
    fn terms_without_a_delivery_keep_the_one_before() {
        let mut state = GroupState::new(GroupId(0));
        let daily = |state: &GroupState, revision| {
            state.delivery_of(7, revision).and_then(|delivery| delivery.daily_budget_micros)
        };
        state.terms_exported(1, 1).unwrap();
        state.agree(2, terms(10, None), Some(delivery(5))).unwrap();
        assert_eq!(state.agree(3, terms(10, None), Some(delivery(5))), Ok(Outcome::CampaignSet { revision: 2 }));
        state.set_campaign(4, terms(20, None)).unwrap();
        state.agree(5, terms(20, None), Some(delivery(6))).unwrap();
        assert_eq!([2, 4, 5].map(|revision| daily(&state, revision)), [Some(5), Some(5), Some(6)]);
        assert_eq!(state.agree(6, terms(20, None), Some(delivery(-1))), Err(Rejection::BadDelivery));
        // Planned terms have their own, or leave it.
        let later = |effective_from_ms| CampaignTerms { effective_from_ms, ..terms(30, None) };
        state.plan_agreed(later(100), Some(delivery(7)), None).unwrap();
        state.plan_agreed(later(200), None, None).unwrap();
        state.check().unwrap();
        for (index, effective_from_ms) in [(7, 100), (8, 200)] {
            state.enact_terms(index, PlannedTerms { campaign_id: 7, effective_from_ms }).unwrap();
            assert_eq!(daily(&state, index), Some(7));
        }
        state.terms_exported(9, 8).unwrap();
        assert_eq!(daily(&state, 2), None);
        state.check().unwrap();
    }

    #[test]
    fn planned_fields_join_each_other_and_follow_the_edits_of_other_fields() {
        let mut state = GroupState::new(GroupId(0));
        let at = |effective_from_ms, price, budget| CampaignTerms {
            effective_from_ms,
            ..CampaignTerms::plain(7, price, budget)
        };
        let only = |field: &'static str| Some(TermsFields::of(|name| name == field));
        state.agree(1, at(0, 1, 1_000), Some(delivery(50))).unwrap();
        // Both were read from the same terms, and neither knows the other.
        state.plan_agreed(at(100, 2, 1_000), None, only("cost_per_click")).unwrap();
        let ending = Delivery { ends_ms: 900, ..delivery(50) };
        state.plan_agreed(at(100, 1, 1_000), Some(ending), only("delivery.ends_at")).unwrap();
        // This plan sets the budget that is in force, so it must survive the cut.
        state.plan_agreed(at(200, 2, 1_000), None, only("budget")).unwrap();
        state.agree(2, at(50, 1, 10), Some(delivery(5))).unwrap();
        let planned = |state: &GroupState| {
            Vec::from_iter(
                state.planned_terms(7).iter().map(|terms| (terms.cost_per_click_micros, terms.budget_micros)),
            )
        };
        let first = PlannedTerms { campaign_id: 7, effective_from_ms: 100 };
        assert_eq!(planned(&state), [(2, 10), (2, 1_000)]);
        assert_eq!(**state.planned_delivery(&first).unwrap(), Delivery { ends_ms: 900, ..delivery(5) });
        state.cancel_terms(first);
        assert_eq!(planned(&state), [(1, 1_000)]);
    }

    #[test]
    fn negative_money_is_refused() {
        let mut state = GroupState::new(GroupId(0));
        assert_eq!(state.set_campaign(1, terms(-1, None)), Err(Rejection::NegativeAmount));
    }
}
