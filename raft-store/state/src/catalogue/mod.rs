//! The campaigns of a group: their terms, and what the stream has counted of them.

mod deliveries;
mod plans;
mod stops;

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

use clicktally_proto::command::{CampaignTerms, PlannedTerms, StateAuthor, TermsFields};
use clicktally_proto::delivery::{CampaignState, Delivery};
use clicktally_proto::event_time::Minute;
use clicktally_proto::fault::is_broken;
use clicktally_proto::identity::ids::CampaignId;
use clicktally_proto::money::Micros;
use serde::{Deserialize, Serialize};

use self::deliveries::Deliveries;
pub use self::deliveries::{Delivered, TotalBudget};
use self::stops::Stops;
pub(crate) use self::stops::{Stop, StopRule};
use crate::check::{BrokenInvariant, require};
use crate::credits::{Change, Charge};
use crate::head::{Field, HeadError, HeadReader, HeadWriter, Tag};
use crate::limits::{CAMPAIGNS_MAX, PLANNED_TERMS_MAX, REPLACED_TERMS_MAX};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Campaign {
    pub terms: CampaignTerms,
    pub revision: u64,
    /// What the clicks cost that the stream has counted in their windows, without what verdicts have given back. Never
    /// on an invoice.
    pub spend_micros: Micros,
    pub clicks: u64,
}

const EXPORTED_TERMS: Field<u64> = Field { tag: Tag::ExportedTerms, before: u64::default };
const REPLACED_TERMS: Field<BTreeMap<u64, Arc<CampaignTerms>>> =
    Field { tag: Tag::ReplacedTerms, before: BTreeMap::new };
const PLANNED_TERMS: Field<BTreeMap<PlannedTerms, Arc<CampaignTerms>>> =
    Field { tag: Tag::PlannedTerms, before: BTreeMap::new };
const PLANNED_FIELDS: Field<BTreeMap<PlannedTerms, TermsFields>> =
    Field { tag: Tag::PlannedFields, before: BTreeMap::new };
const STATES: Field<BTreeMap<CampaignId, CampaignState>> = Field { tag: Tag::CampaignStates, before: BTreeMap::new };
/// Number of state authors, stored only to rule out older snapshot formats. The authors have chunks of their own.
const AUTHORS: Field<u64> = Field { tag: Tag::StateAuthors, before: u64::default };

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Catalogue {
    campaigns: BTreeMap<CampaignId, Arc<Campaign>>,
    /// The highest revision among `campaigns`. It is derived, so snapshots do not store it.
    newest_revision: u64,
    /// PostgreSQL holds all terms up to this revision. 0: nothing was reported yet, so replaced terms are not kept, as
    /// in builds that know no reports.
    exported_through: u64,
    /// Terms that were replaced before PostgreSQL had them, by revision.
    replaced: BTreeMap<u64, Arc<CampaignTerms>>,
    /// Terms that come into force later.
    planned: BTreeMap<PlannedTerms, Arc<CampaignTerms>>,
    planned_fields: BTreeMap<PlannedTerms, TermsFields>,
    deliveries: Deliveries,
    pub(crate) stops: Stops,
    /// The campaigns that are not active.
    states: BTreeMap<CampaignId, CampaignState>,
    /// The author of each pause or archiving, where known.
    authors: BTreeMap<CampaignId, Arc<StateAuthor>>,
}

impl Catalogue {
    pub fn campaigns(&self) -> &BTreeMap<CampaignId, Arc<Campaign>> {
        &self.campaigns
    }

    pub fn get(&self, campaign: CampaignId) -> Option<&Arc<Campaign>> {
        self.campaigns.get(&campaign)
    }

    /// The campaign's delivery and daily spend. `None` if the campaign has no delivery settings and may always be
    /// served.
    pub fn delivered(&self, campaign: CampaignId) -> Option<&Arc<Delivered>> {
        self.deliveries.get(campaign)
    }

    pub fn state(&self, campaign: CampaignId) -> CampaignState {
        self.states.get(&campaign).copied().unwrap_or_default()
    }

    /// The campaigns that are not active.
    pub(crate) fn states(&self) -> &BTreeMap<CampaignId, CampaignState> {
        &self.states
    }

    pub(crate) fn authors(&self) -> &BTreeMap<CampaignId, Arc<StateAuthor>> {
        &self.authors
    }

    /// Returns whether the campaign's state had no author.
    pub(crate) fn set_author(&mut self, campaign: CampaignId, author: Arc<StateAuthor>) -> bool {
        self.authors.insert(campaign, author).is_none()
    }

    /// Sets the campaign's state, and clears the author of the previous state.
    pub(crate) fn set_state(&mut self, campaign: CampaignId, state: CampaignState) {
        self.authors.remove(&campaign);
        if state == CampaignState::Active {
            self.states.remove(&campaign);
        } else {
            self.states.insert(campaign, state);
        }
    }

    pub(crate) fn deliveries(&self) -> &BTreeMap<CampaignId, Arc<Delivered>> {
        self.deliveries.all()
    }

    /// The delivery that a campaign's terms have under this revision, in force or replaced.
    pub fn delivery_of(&self, campaign_id: CampaignId, revision: u64) -> Option<&Arc<Delivery>> {
        let is_in_force = self.campaigns.get(&campaign_id).is_some_and(|campaign| campaign.revision == revision);
        if is_in_force {
            self.deliveries.get(campaign_id).map(|delivered| &delivered.delivery)
        } else {
            self.deliveries.replaced(revision)
        }
    }

    /// The delivery of planned terms. `None` if the plan leaves the delivery unchanged.
    pub fn planned_delivery(&self, plan: &PlannedTerms) -> Option<&Arc<Delivery>> {
        self.deliveries.planned(plan)
    }

    /// The price of a click now. Clicks of an unknown campaign cost nothing.
    pub(crate) fn price_micros(&self, campaign: CampaignId) -> Micros {
        self.campaigns.get(&campaign).map_or(0, |campaign| campaign.terms.cost_per_click_micros)
    }

    pub(crate) fn is_full(&self) -> bool {
        self.campaigns.len() >= CAMPAIGNS_MAX
    }

    pub fn replaced(&self) -> &BTreeMap<u64, Arc<CampaignTerms>> {
        &self.replaced
    }

    pub(crate) fn newest_revision(&self) -> u64 {
        self.newest_revision
    }

    pub(crate) fn exported_through(&self) -> u64 {
        self.exported_through
    }

    /// Whether replacing the campaign's terms would exceed the limit on replaced terms that wait for PostgreSQL.
    pub(crate) fn is_full_of_replaced(&self, campaign: CampaignId) -> bool {
        let is_kept = self.campaigns.get(&campaign).is_some_and(|campaign| self.is_to_be_kept(campaign.revision));
        is_kept && self.replaced.len() >= REPLACED_TERMS_MAX
    }

    fn is_to_be_kept(&self, revision: u64) -> bool {
        self.exported_through > 0 && revision > self.exported_through
    }

    /// Records that PostgreSQL holds all terms up to this revision. Returns whether the revision advanced.
    pub(crate) fn exported(&mut self, through: u64) -> bool {
        let is_news = through > self.exported_through;
        if is_news {
            self.exported_through = through;
            self.replaced = self.replaced.split_off(&(through + 1));
            self.deliveries.exported(through);
            self.stops.replaced = self.stops.replaced.split_off(&(through + 1));
        }
        is_news
    }

    /// Puts new terms in force. The counts are kept, and so is the delivery if there is no new one. The previous terms
    /// are kept until PostgreSQL has them.
    pub(crate) fn set_terms(&mut self, terms: CampaignTerms, delivery: Option<Arc<Delivery>>, revision: u64) {
        let counted = self.campaigns.get(&terms.campaign_id);
        debug_assert!(counted.is_none_or(|former| former.revision < revision), "new terms have a higher revision");
        if let Some(former) = counted
            && self.is_to_be_kept(former.revision)
            && !is_broken("replaced-terms-lost")
        {
            self.replaced.insert(former.revision, Arc::new(former.terms.clone()));
            self.deliveries.keep_replaced(terms.campaign_id, former.revision);
            if self.stops.is_enacted(terms.campaign_id) {
                self.stops.replaced.insert(former.revision);
            }
        }
        if let Some(delivery) = delivery {
            self.deliveries.set(terms.campaign_id, delivery, terms.effective_from_ms);
        }
        let (spend_micros, clicks) = counted.map_or((0, 0), |campaign| (campaign.spend_micros, campaign.clicks));
        if is_broken("terms-undo-pause") {
            self.set_state(terms.campaign_id, CampaignState::Active);
        }
        self.newest_revision = self.newest_revision.max(revision);
        self.campaigns.insert(terms.campaign_id, Arc::new(Campaign { terms, revision, spend_micros, clicks }));
    }

    /// Adds clicks of one minute and what they cost. Saturates: a budget whose spend overflowed pauses, which is the
    /// safe side.
    pub(crate) fn spend(&mut self, campaign_id: CampaignId, minute: Minute, clicks: u64, spend_micros: Micros) {
        let Some(campaign) = self.campaigns.get_mut(&campaign_id).map(Arc::make_mut) else { return };
        let before_micros = campaign.spend_micros;
        campaign.spend_micros = campaign.spend_micros.saturating_add(spend_micros);
        if is_broken("spend-twice") {
            campaign.spend_micros = campaign.spend_micros.saturating_add(spend_micros);
        }
        campaign.clicks = campaign.clicks.saturating_add(clicks);
        let spent_micros = campaign.spend_micros.saturating_sub(before_micros);
        debug_assert!(spent_micros >= 0, "counted clicks never lower the spend: only verdicts do");
        self.deliveries.spend(campaign_id, minute, spent_micros);
    }

    pub(crate) fn delivered_mut(&mut self, campaign_id: CampaignId) -> Option<&mut Delivered> {
        self.deliveries.get_mut(campaign_id)
    }

    /// Whether the campaign's terms of this revision, in force or replaced, give their clicks away.
    pub fn is_stopped(&self, campaign_id: CampaignId, revision: u64) -> bool {
        let is_in_force = self.get(campaign_id).is_some_and(|campaign| campaign.revision == revision);
        if is_in_force { self.stops.is_enacted(campaign_id) } else { self.stops.replaced.contains(&revision) }
    }

    /// A verdict gives the price of a click of this minute back, or charges it again.
    pub(crate) fn credit(&mut self, campaign_id: CampaignId, minute: Minute, change: Change) {
        let Some(campaign) = self.campaigns.get_mut(&campaign_id).map(Arc::make_mut) else { return };
        let (Change::GiveBack(Charge { is_of_day, .. }) | Change::ChargeAgain(Charge { is_of_day, .. })) = change;
        let spent_micros = change.micros();
        campaign.spend_micros = campaign.spend_micros.saturating_add(spent_micros).max(0);
        if is_of_day {
            self.deliveries.correct(campaign_id, minute, spent_micros);
        }
    }

    /// Lowers the total spend, but not below 0, and returns by how much. A negative amount raises it.
    pub(crate) fn credit_total(&mut self, campaign_id: CampaignId, micros: Micros) -> Micros {
        let Some(campaign) = self.campaigns.get_mut(&campaign_id).map(Arc::make_mut) else { return 0 };
        let before_micros = campaign.spend_micros;
        campaign.spend_micros = before_micros.saturating_sub(micros).max(0);
        before_micros - campaign.spend_micros
    }

    /// Inserts a campaign that was read from a snapshot. Returns whether the campaign is new.
    pub(crate) fn restore(&mut self, id: CampaignId, campaign: Arc<Campaign>) -> bool {
        self.newest_revision = self.newest_revision.max(campaign.revision);
        self.campaigns.insert(id, campaign).is_none()
    }

    /// As [`Catalogue::restore`].
    pub(crate) fn restore_delivered(&mut self, id: CampaignId, delivered: Arc<Delivered>) -> bool {
        self.deliveries.restore(id, delivered)
    }

    pub(crate) fn check(&self) -> Result<(), BrokenInvariant> {
        self.check_replaced()?;
        self.check_planned()?;
        let unknown = self.states.keys().find(|campaign| !self.campaigns.contains_key(campaign));
        require(unknown.is_none(), "a campaign that is paused or archived exists", || format!("{unknown:?}"))?;
        let active = self.authors.keys().find(|campaign| !self.states.contains_key(campaign));
        require(active.is_none(), "only a stopped campaign has an author", || format!("{active:?}"))?;
        let unknown = self.stops.all().keys().find(|campaign| !self.campaigns.contains_key(campaign));
        require(unknown.is_none(), "a campaign with a stop exists", || format!("{unknown:?}"))?;
        let is_replaced = |revision| self.replaced.contains_key(&revision);
        self.deliveries.check(&self.campaigns, is_replaced, |plan| self.planned.contains_key(plan))?;
        self.check_some(0, usize::MAX).map(|_| ())
    }

    pub(crate) fn check_replaced(&self) -> Result<(), BrokenInvariant> {
        let kept = self.replaced.len();
        require(kept <= REPLACED_TERMS_MAX, "a group keeps at most REPLACED_TERMS_MAX replaced terms", || {
            kept.to_string()
        })?;
        for (revision, terms) in &self.replaced {
            let told = || format!("revision {revision}, exported through {}", self.exported_through);
            require(self.is_to_be_kept(*revision), "replaced terms are kept only until PostgreSQL has them", told)?;
            let in_force = self.campaigns.get(&terms.campaign_id).map_or(0, |campaign| campaign.revision);
            require(*revision < in_force, "replaced terms are older than those in force", told)?;
        }
        Ok(())
    }

    fn check_planned(&self) -> Result<(), BrokenInvariant> {
        let planned = self.planned.len();
        require(planned <= PLANNED_TERMS_MAX, "a group plans at most PLANNED_TERMS_MAX terms", || planned.to_string())?;
        for (plan, terms) in &self.planned {
            let told = || format!("{plan:?}: {terms:?}");
            let found = (terms.campaign_id, terms.effective_from_ms);
            require(
                found == (plan.campaign_id, plan.effective_from_ms),
                "planned terms are under their own time",
                told,
            )?;
            require(
                self.campaigns.contains_key(&plan.campaign_id),
                "terms are planned for campaigns that exist",
                told,
            )?;
        }
        Ok(())
    }

    pub(crate) fn put(&self, head: &mut HeadWriter) -> Result<(), HeadError> {
        let Catalogue {
            campaigns: _,
            newest_revision: _,
            exported_through,
            replaced,
            planned,
            planned_fields,
            deliveries,
            stops,
            states,
            authors,
        } = self;
        head.put(&EXPORTED_TERMS, exported_through)?;
        head.put(&REPLACED_TERMS, replaced)?;
        head.put(&PLANNED_TERMS, planned)?;
        head.put(&STATES, states)?;
        head.put(&AUTHORS, &(authors.len() as u64))?;
        head.put_if_set(&PLANNED_FIELDS, planned_fields)?;
        stops.put(head)?;
        deliveries.put(head)
    }

    /// Reads the snapshot head. The campaigns follow in chunks of their own.
    pub(crate) fn take(head: &mut HeadReader) -> Result<Catalogue, HeadError> {
        let (exported_through, replaced) = (head.take(&EXPORTED_TERMS)?, head.take(&REPLACED_TERMS)?);
        let planned = head.take(&PLANNED_TERMS)?;
        let deliveries = Deliveries::take(head)?;
        head.take(&AUTHORS)?;
        Ok(Catalogue {
            newest_revision: 0,
            campaigns: BTreeMap::new(),
            exported_through,
            replaced,
            planned,
            planned_fields: head.take_if_set(&PLANNED_FIELDS)?,
            deliveries,
            stops: Stops::take(head)?,
            states: head.take(&STATES)?,
            authors: BTreeMap::new(),
        })
    }

    /// Checks up to `count` campaigns after the given id. Returns the last id checked; 0 once there are no more.
    pub(crate) fn check_some(&self, after: CampaignId, count: usize) -> Result<CampaignId, BrokenInvariant> {
        let campaigns = self.campaigns.len();
        require(campaigns <= CAMPAIGNS_MAX, "a group has at most CAMPAIGNS_MAX campaigns", || format!("{campaigns}"))?;
        let mut last = 0;
        let mut checked = 0;
        for (id, campaign) in self.campaigns.range((Bound::Excluded(after), Bound::Unbounded)).take(count) {
            let told = || format!("campaign {id}: {campaign:?}");
            require(campaign.terms.campaign_id == *id, "terms are under their own campaign", told)?;
            require(campaign.spend_micros >= 0, "spend is never negative", told)?;
            require(campaign.revision > 0, "terms have the index of the entry that set them", told)?;
            (last, checked) = (*id, checked + 1);
        }
        Ok(if checked < count { 0 } else { last })
    }
}

#[cfg(test)]
mod tests {
    use clicktally_proto::event_time::UnixMillis;

    use super::*;
    use crate::check::assert_breaks;

    fn terms(campaign_id: CampaignId) -> CampaignTerms {
        CampaignTerms::plain(campaign_id, 10, 100)
    }

    fn catalogue() -> Catalogue {
        let mut catalogue = Catalogue::default();
        (1..=5).for_each(|campaign| catalogue.set_terms(terms(campaign), None, 9));
        catalogue.check().unwrap();
        catalogue
    }

    #[test]
    fn new_terms_keep_what_was_counted() {
        let mut catalogue = catalogue();
        catalogue.spend(3, Minute(1), 3, 30);
        catalogue.set_terms(terms(3), None, 11);
        let campaign = catalogue.get(3).unwrap();
        assert_eq!((campaign.revision, campaign.clicks, campaign.spend_micros), (11, 3, 30));
    }

    #[test]
    fn a_check_in_steps_reaches_every_campaign_and_begins_anew() {
        let mut catalogue = catalogue();
        assert_eq!(catalogue.check_some(0, 2), Ok(2));
        assert_eq!(catalogue.check_some(2, 2), Ok(4));
        assert_eq!(catalogue.check_some(4, 2), Ok(0));
        Arc::make_mut(catalogue.campaigns.get_mut(&5).unwrap()).spend_micros = -1;
        assert_eq!(catalogue.check_some(0, 2), Ok(2));
        assert!(catalogue.check_some(4, 2).is_err());
    }

    #[test]
    fn each_rule_is_broken_once() {
        let broken = |change: fn(&mut Campaign)| {
            let mut catalogue = catalogue();
            change(Arc::make_mut(catalogue.campaigns.get_mut(&3).unwrap()));
            catalogue.check()
        };
        assert_breaks(broken(|campaign| campaign.terms.campaign_id = 4), "terms are under their own campaign");
        assert_breaks(broken(|campaign| campaign.spend_micros = -1), "spend is never negative");
        assert_breaks(broken(|campaign| campaign.revision = 0), "terms have the index of the entry that set them");
        let kept = |exported_through: u64, revision: u64| {
            let mut catalogue = catalogue();
            catalogue.exported_through = exported_through;
            catalogue.replaced.insert(revision, Arc::new(terms(3)));
            catalogue.check()
        };
        kept(4, 8).unwrap();
        assert_breaks(kept(8, 8), "replaced terms are kept only until PostgreSQL has them");
        assert_breaks(kept(4, 9), "replaced terms are older than those in force");
        let mut full = catalogue();
        full.exported_through = 1;
        let many = 2..2 + REPLACED_TERMS_MAX as u64 + 1;
        full.replaced = many.map(|revision| (revision, Arc::new(terms(3)))).collect();
        assert_breaks(full.check(), "a group keeps at most REPLACED_TERMS_MAX replaced terms");
        let planned = |campaign_id: CampaignId, effective_from_ms: UnixMillis| {
            let mut catalogue = catalogue();
            catalogue.planned.insert(PlannedTerms { campaign_id, effective_from_ms }, Arc::new(terms(6)));
            catalogue.check()
        };
        let mut paused = catalogue();
        paused.set_state(6, CampaignState::Paused);
        assert_breaks(paused.check(), "a campaign that is paused or archived exists");
        let mut active = catalogue();
        active.set_author(3, Arc::new(StateAuthor { name: String::new(), is_operator: true, at_ms: 0 }));
        assert_breaks(active.check(), "only a stopped campaign has an author");
        assert_breaks(planned(6, 1), "planned terms are under their own time");
        assert_breaks(planned(6, 0), "terms are planned for campaigns that exist");
        let mut full = catalogue();
        (0..=PLANNED_TERMS_MAX as u64)
            .for_each(|effective_from_ms| full.plan(CampaignTerms { effective_from_ms, ..terms(3) }, None, None));
        assert_breaks(full.check(), "a group plans at most PLANNED_TERMS_MAX terms");
    }
}
