//! A change of the catalogue as the archive's journal stores it, and the sum of such changes. Pure.
//!
//! The journal has them in the binary codec, and later releases read it. Append variants, and change no field.

use std::collections::BTreeMap;

use clicktally_proto::command::{AdMove, CampaignTerms, PlannedTerms, StateAuthor, TermsFields};
use clicktally_proto::delivery::{CampaignState, Delivery};
use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::identity::id_text::TextId;
use clicktally_proto::identity::ids::{AdId, CampaignId};
use serde::{Deserialize, Serialize};

use super::campaign_terms::NewTerms;

/// One revision of a campaign, with all that its group needs to take it back.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct ExportedRevision {
    /// The revision in the cluster that accepted the terms. 0 for planned terms.
    pub revision: u64,
    pub terms: CampaignTerms,
    pub delivery: Option<Delivery>,
    /// The string ids of the campaign and its advertiser.
    pub texts: Vec<TextId>,
    /// The revision gives its clicks away. The journal has this as [`CatalogueChange::Stopped`].
    #[serde(skip)]
    pub is_stopped: bool,
}

impl ExportedRevision {
    pub fn as_row(&self) -> NewTerms<'_> {
        let terms = &self.terms;
        let text_of = |id: u64| self.texts.iter().find(|text| text.id == id).map_or("", |text| text.text.as_str());
        NewTerms {
            campaign_id: terms.campaign_id,
            revision: self.revision,
            advertiser_id: terms.advertiser_id,
            campaign_text: text_of(terms.campaign_id),
            advertiser_text: text_of(terms.advertiser_id),
            name: &terms.name,
            currency: terms.currency,
            cost_per_click_micros: terms.cost_per_click_micros,
            budget_micros: terms.budget_micros,
            tolerance_micros: terms.tolerance_micros,
            effective_from_ms: terms.effective_from_ms,
            delivery: self.delivery.as_ref(),
            is_stopped: self.is_stopped,
        }
    }
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct ExportedAd {
    pub campaign_id: CampaignId,
    pub revision: u64,
    /// The string ids of the ad, its campaign and the campaigns that it has left.
    pub texts: Vec<TextId>,
    /// The ad's moves between advertisers. The journal stores them as [`CatalogueChange::Handovers`].
    #[serde(skip)]
    pub handovers: Vec<AdMove>,
    /// The ad's moves within an advertiser. The journal stores them as [`CatalogueChange::Moves`].
    #[serde(skip)]
    pub moves: Vec<AdMove>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum CatalogueChange {
    Terms(Box<ExportedRevision>),
    State(CampaignId, CampaignState),
    /// `None`: the plan was cancelled, or came into force.
    Plan(PlannedTerms, Option<Box<ExportedRevision>>),
    Ad(AdId, ExportedAd),
    /// Follows the `State` that it belongs to.
    Author(CampaignId, StateAuthor),
    /// As `Terms`, for a revision that gives its clicks away. Only a finalised upgrade writes it, too.
    Stopped(Box<ExportedRevision>),
    /// Follows the `Plan` that sets only these fields. Only a finalised upgrade writes it, too.
    PlanFields(PlannedTerms, TermsFields),
    /// An ad's moves between advertisers, which follow its `Ad` change. Only a finalised upgrade writes it, too.
    Handovers(AdId, Vec<AdMove>),
    /// As `Handovers`, for moves within an advertiser.
    Moves(AdId, Vec<AdMove>),
}

impl CatalogueChange {
    pub fn of_revision(revision: ExportedRevision) -> CatalogueChange {
        let variant = if revision.is_stopped { CatalogueChange::Stopped } else { CatalogueChange::Terms };
        variant(Box::new(revision))
    }
}

/// The catalogue of one group, with the history of its terms.
#[derive(Debug, Clone, Default)]
pub struct ExportedCatalogue {
    /// When the newest change was read from the group.
    pub read_at_ms: UnixMillis,
    /// All revisions of all campaigns' terms, by revision.
    pub terms: BTreeMap<u64, ExportedRevision>,
    /// Every campaign that has terms here.
    pub states: BTreeMap<CampaignId, CampaignState>,
    pub authors: BTreeMap<CampaignId, StateAuthor>,
    pub plans: BTreeMap<PlannedTerms, ExportedRevision>,
    pub planned_fields: BTreeMap<PlannedTerms, TermsFields>,
    pub ads: BTreeMap<AdId, ExportedAd>,
}

impl ExportedCatalogue {
    pub fn apply(&mut self, change: CatalogueChange) {
        match change {
            CatalogueChange::Terms(revision) => {
                self.states.entry(revision.terms.campaign_id).or_default();
                self.terms.insert(revision.revision, *revision);
            }
            CatalogueChange::State(campaign_id, state) => {
                self.states.insert(campaign_id, state);
                self.authors.remove(&campaign_id);
            }
            CatalogueChange::Author(campaign_id, author) => drop(self.authors.insert(campaign_id, author)),
            CatalogueChange::Stopped(revision) => {
                self.apply(CatalogueChange::Terms(Box::new(ExportedRevision { is_stopped: true, ..*revision })));
            }
            CatalogueChange::Plan(plan, terms) => {
                self.planned_fields.remove(&plan);
                self.plans.remove(&plan);
                self.plans.extend(terms.map(|terms| (plan, *terms)));
            }
            CatalogueChange::PlanFields(plan, fields) => drop(self.planned_fields.insert(plan, fields)),
            CatalogueChange::Ad(ad_id, ad) => drop(self.ads.insert(ad_id, ad)),
            CatalogueChange::Handovers(ad_id, handovers) => {
                self.ads.entry(ad_id).and_modify(|ad| ad.handovers = handovers);
            }
            CatalogueChange::Moves(ad_id, moves) => drop(self.ads.entry(ad_id).and_modify(|ad| ad.moves = moves)),
        }
    }
}
