//! Terms that come into force later.
//!
//! A plan either replaces all terms, or sets some fields. Both are kept as whole terms. A plan of fields is merged anew
//! whenever the terms before it change, so it undoes no edit of another field.

use std::collections::BTreeMap;
use std::sync::Arc;

use clicktally_proto::command::{CampaignTerms, PlannedTerms, TermsFields};
use clicktally_proto::delivery::{Delivery, LocalTime};
use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::fault::is_broken;
use clicktally_proto::identity::ids::CampaignId;

use super::Catalogue;
use crate::limits::PLANNED_TERMS_MAX;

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
}
