//! Finds the changes of a group's catalogue that the archive's journal does not have yet. Pure.

use std::collections::BTreeSet;

use clicktally_database::catalog::{CatalogueChange, ExportedAd, ExportedRevision};
use clicktally_proto::command::{CampaignTerms, StateAuthor};
use clicktally_proto::delivery::{CampaignState, Delivery};
use clicktally_proto::identity::id_text::TextId;
use clicktally_state::catalogue_view::CatalogueView;
use clicktally_state::group_state::GroupState;
use clicktally_state::id_texts::IdTexts;

use super::terms_news::{Offered, Reading};

/// The part of a group's catalogue that the journal already has. The default is empty, so the whole catalogue counts as
/// new.
#[derive(Debug, Default)]
pub struct Written {
    view: CatalogueView,
    terms: Offered,
}

/// A copy of a replica's catalogue, for use outside the replica's lock.
#[derive(Debug)]
pub struct CatalogueNews {
    view: CatalogueView,
    terms: Reading,
    texts: IdTexts,
    /// False if the replica may have dropped replaced terms that the journal lacks. Only PostgreSQL has those terms.
    pub has_all_terms: bool,
}

impl Written {
    pub fn is_current(&self, state: &GroupState) -> bool {
        self.view.is_of(state)
    }

    pub fn news(&self, state: &GroupState) -> CatalogueNews {
        CatalogueNews {
            view: CatalogueView::of(state),
            terms: self.terms.read(state),
            texts: state.id_texts().clone(),
            has_all_terms: (1..=self.view.newest_terms.max(1)).contains(&state.exported_terms()),
        }
    }

    /// Returns the changes, and counts them as written.
    pub fn take(&mut self, news: CatalogueNews) -> Vec<CatalogueChange> {
        let (before, now) = (&self.view, &news.view);
        let texts = |ids: &[u64]| -> Vec<TextId> {
            ids.iter().filter_map(|&id| Some(TextId { id, text: news.texts.get(id)?.to_owned() })).collect()
        };
        let exported = |revision: u64, terms: &CampaignTerms, delivery: Option<&Delivery>| {
            let texts = texts(&[terms.campaign_id, terms.advertiser_id]);
            ExportedRevision { revision, terms: terms.clone(), delivery: delivery.cloned(), texts, is_stopped: false }
        };
        let mut changes = Vec::new();
        for new in &news.terms.news {
            let revision = exported(new.revision, &new.terms, new.delivery.as_deref());
            changes.push(CatalogueChange::of_revision(ExportedRevision { is_stopped: new.is_stopped, ..revision }));
        }
        let resumed = before.states.keys().filter(|campaign| !now.states.contains_key(campaign));
        changes.extend(resumed.map(|campaign| CatalogueChange::State(*campaign, CampaignState::Active)));
        for (campaign, state) in &now.states {
            let author = now.authors.get(campaign);
            if before.states.get(campaign) != Some(state) || before.authors.get(campaign) != author {
                changes.push(CatalogueChange::State(*campaign, *state));
                changes.extend(author.map(|author| CatalogueChange::Author(*campaign, StateAuthor::clone(author))));
            }
        }
        let ended = before.plans.keys().filter(|plan| !now.plans.contains_key(plan));
        changes.extend(ended.map(|plan| CatalogueChange::Plan(*plan, None)));
        for (plan, new @ (terms, delivery)) in &now.plans {
            let fields = now.planned_fields.get(plan);
            if before.plans.get(plan) != Some(new) || before.planned_fields.get(plan) != fields {
                changes.push(CatalogueChange::Plan(*plan, Some(Box::new(exported(0, terms, delivery.as_deref())))));
                changes.extend(fields.map(|fields| CatalogueChange::PlanFields(*plan, *fields)));
            }
        }
        for (ad_id, ad) in now.ads_since(before) {
            let history = now.ad_history();
            let (handovers, moves) =
                (Vec::from_iter(history.handovers_of(ad_id)), Vec::from_iter(history.moves_of(ad_id)));
            let left = handovers.iter().chain(&moves).map(|moved| moved.from);
            let ids = BTreeSet::from_iter([ad_id, ad.campaign_id].into_iter().chain(left));
            let (texts, campaign_id, revision) = (texts(&Vec::from_iter(ids)), ad.campaign_id, ad.revision);
            let exported = ExportedAd { campaign_id, revision, texts, handovers: Vec::new(), moves: Vec::new() };
            changes.push(CatalogueChange::Ad(ad_id, exported));
            changes.extend((!handovers.is_empty()).then_some(CatalogueChange::Handovers(ad_id, handovers)));
            changes.extend((!moves.is_empty()).then_some(CatalogueChange::Moves(ad_id, moves)));
        }
        self.terms.record(&news.terms, &[]);
        self.view = news.view;
        changes
    }
}
