//! What operators have set in a group at one moment, in a form that is cheap to keep and to compare.

use std::collections::BTreeMap;
use std::sync::Arc;

use clicktally_proto::command::{CampaignTerms, PlannedTerms};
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
    pub plans: BTreeMap<PlannedTerms, (Arc<CampaignTerms>, Option<Arc<Delivery>>)>,
    ads: Ads,
}

impl CatalogueView {
    /// Shares the ads with the state, and copies no campaign.
    pub fn of(state: &GroupState) -> CatalogueView {
        let plans = state.catalogue.planned().iter();
        let plans = plans.map(|(plan, terms)| (*plan, (Arc::clone(terms), state.planned_delivery(plan).cloned())));
        CatalogueView {
            newest_terms: state.newest_terms(),
            states: state.catalogue.states().clone(),
            plans: plans.collect(),
            ads: state.ads.clone(),
        }
    }

    /// The ads that are new or changed.
    pub fn ads_since(&self, before: &CatalogueView) -> Vec<(AdId, Ad)> {
        self.ads.since(&before.ads)
    }
}
