//! What operators have set in a group at one moment, in a form that is cheap to keep and to compare.

use std::collections::BTreeMap;
use std::sync::Arc;

use clicktally_proto::ad_history::AdHistory;
use clicktally_proto::command::{CampaignTerms, PlannedTerms, StateAuthor, TermsFields};
use clicktally_proto::delivery::{CampaignState, Delivery};
use clicktally_proto::identity::ids::{AdId, CampaignId};

use crate::ads::{Ad, Ads};
use crate::group_state::GroupState;

/// Two views are equal if no terms, campaign state, plan or ad changed between them. The default is an empty group.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct CatalogueView {
    /// As [`GroupState::newest_terms`].
    pub newest_terms: u64,
    /// The campaigns that are not active.
    pub states: BTreeMap<CampaignId, CampaignState>,
    pub authors: BTreeMap<CampaignId, Arc<StateAuthor>>,
    pub plans: BTreeMap<PlannedTerms, (Arc<CampaignTerms>, Option<Arc<Delivery>>)>,
    pub planned_fields: BTreeMap<PlannedTerms, TermsFields>,
    ads: Ads,
}

impl CatalogueView {
    /// Captures the view. It shares the ads with the state, and copies no campaign.
    pub fn of(state: &GroupState) -> CatalogueView {
        let plans = plans_of(state).map(|(plan, terms, delivery)| (*plan, (Arc::clone(terms), delivery.cloned())));
        CatalogueView {
            newest_terms: state.newest_terms(),
            states: state.catalogue.states().clone(),
            authors: state.catalogue.authors().clone(),
            plans: plans.collect(),
            planned_fields: state.catalogue.planned_fields().clone(),
            ads: state.ads.clone(),
        }
    }

    /// Whether [`CatalogueView::of`] would give this view. It copies nothing.
    pub fn is_of(&self, state: &GroupState) -> bool {
        (self.newest_terms, &self.ads, &self.states) == (state.newest_terms(), &state.ads, state.catalogue.states())
            && &self.authors == state.catalogue.authors()
            && &self.planned_fields == state.catalogue.planned_fields()
            && self.plans.iter().map(|(plan, (terms, delivery))| (plan, terms, delivery.as_ref())).eq(plans_of(state))
    }

    pub fn ad_history(&self) -> &AdHistory {
        &self.ads.history
    }

    /// The ads that are new or changed.
    pub fn ads_since(&self, before: &CatalogueView) -> Vec<(AdId, Ad)> {
        self.ads.since(&before.ads)
    }
}

fn plans_of(state: &GroupState) -> impl Iterator<Item = (&PlannedTerms, &Arc<CampaignTerms>, Option<&Arc<Delivery>>)> {
    state.catalogue.planned().iter().map(|(plan, terms)| (plan, terms, state.planned_delivery(plan)))
}
