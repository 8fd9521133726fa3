//! `GroupState`: what every replica of a group agrees on. It consists of parts that keep their fields to themselves.
//! [`crate::apply`] is the only writer.
//!
//! Promises: two replicas that applied the same entries encode to the same bytes (CT-3). Freezing copies pointers,
//! not cells, so a snapshot never delays applies. The parts that are small are in the head of a snapshot
//! ([`crate::head`]). The others have chunks of their own ([`crate::snapshot`]).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use clicktally_budget::DeliveryFacts;
use clicktally_proto::ad_history::AdHistory;
use clicktally_proto::checkpoint::OutcomeCounts;
use clicktally_proto::command::{CampaignTerms, GroupSettings, NodeRecord, PlannedTerms, StateAuthor, TermsFields};
use clicktally_proto::delivery::{CampaignState, Delivery};
use clicktally_proto::event_time::{EventTimeRules, Minute, UnixMillis};
use clicktally_proto::fault::is_broken;
use clicktally_proto::identity::cluster_id::ClusterId;
use clicktally_proto::identity::id_text::{TextId, is_of_text};
use clicktally_proto::identity::ids::{AdId, CampaignId, NodeId};
use clicktally_proto::identity::log_id::LogId;
use clicktally_proto::identity::seen_ids::SeenBlock;
use clicktally_proto::identity::shard_key::{GroupId, ShardId};
use clicktally_proto::lease::LeaseId;
use clicktally_proto::money::Micros;
use clicktally_proto::region::RegionProgress;

use crate::accounts::Accounts;
use crate::adoption::Adoption;
use crate::ads::{Ad, Ads};
use crate::catalogue::{Campaign, Catalogue, Delivered};
use crate::credits::{Credits, GivenBack};
use crate::escrow::{Escrow, Lease};
use crate::head::{Field, HeadError, HeadReader, HeadWriter, Tag};
use crate::id_texts::IdTexts;
use crate::level_9::{self, BilledLate};
use crate::limits::HeldState;
use crate::marks::{MarkedMinute, Marks};
use crate::publication::Publication;
use crate::regions::Regions;
use crate::roster::Roster;
use crate::seen::SeenIds;
use crate::shards::skips::ShardSkips;
use crate::shards::{ShardEntry, Shards};
use crate::windows::{Window, Windows};

/// The group's id. Every snapshot format stores it, so the default is an id that no group has.
const GROUP: Field<GroupId> = Field { tag: Tag::Group, before: || GroupId(u16::MAX) };
const SETTINGS: Field<Option<GroupSettings>> = Field { tag: Tag::Settings, before: || None };
const LOG_ID: Field<Option<LogId>> = Field { tag: Tag::LogId, before: || None };
const ADOPTIONS: Field<Vec<Adoption>> = Field { tag: Tag::Adoptions, before: Vec::new };
const CLUSTER_ID: Field<Option<ClusterId>> = Field { tag: Tag::ClusterId, before: || None };

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupState {
    pub(crate) group: GroupId,
    pub(crate) settings: Option<GroupSettings>,
    pub(crate) log_id: Option<LogId>,
    /// Oldest first, at most [`crate::limits::ADOPTIONS_KEPT_MAX`].
    pub(crate) adoptions: Vec<Adoption>,
    pub(crate) cluster_id: Option<ClusterId>,
    pub(crate) roster: Roster,
    pub(crate) shards: Shards,
    pub(crate) publication: Publication,
    pub(crate) catalogue: Catalogue,
    pub(crate) seen: SeenIds,
    pub(crate) windows: Windows,
    pub(crate) id_texts: IdTexts,
    pub(crate) ads: Ads,
    pub(crate) escrow: Escrow,
    pub(crate) credits: Credits,
    pub(crate) regions: Regions,
    pub(crate) billed_late: BilledLate,
    pub(crate) level_9: level_9::Accounts,
    pub(crate) accounts: Accounts,
    pub(crate) marks: Marks,
}

impl GroupState {
    pub fn new(group: GroupId) -> GroupState {
        GroupState {
            group,
            settings: None,
            log_id: None,
            adoptions: Vec::new(),
            cluster_id: None,
            roster: Roster::default(),
            shards: Shards::of_group(group),
            publication: Publication::default(),
            catalogue: Catalogue::default(),
            seen: SeenIds::default(),
            windows: Windows::default(),
            id_texts: IdTexts::default(),
            ads: Ads::default(),
            escrow: Escrow::default(),
            credits: Credits::default(),
            regions: Regions::default(),
            billed_late: BilledLate::default(),
            level_9: level_9::Accounts::default(),
            accounts: Accounts::default(),
            marks: Marks::default(),
        }
    }

    pub fn group(&self) -> GroupId {
        self.group
    }

    pub fn settings(&self) -> Option<GroupSettings> {
        self.settings
    }

    /// The raw topic whose offsets the shards count by; `None` until a shard's owner has named it.
    pub fn log_id(&self) -> Option<LogId> {
        self.log_id
    }

    /// The most recent changes of the raw topic, oldest first.
    pub fn adoptions(&self) -> &[Adoption] {
        &self.adoptions
    }

    /// The cluster's id. `None` until a leader has founded the cluster.
    pub fn cluster_id(&self) -> Option<ClusterId> {
        self.cluster_id
    }

    /// Whether the group has published nothing and can still get the cluster id that its rows will carry.
    pub fn awaits_cluster_id(&self) -> bool {
        self.cluster_id.is_none() && self.published_revision() == 0
    }

    pub(crate) fn event_time(&self) -> EventTimeRules {
        self.settings.map(|settings| settings.event_time).unwrap_or_default()
    }

    pub fn nodes(&self) -> &BTreeMap<NodeId, NodeRecord> {
        self.roster.nodes()
    }

    /// The node and the incarnation that hold each worker id.
    pub fn worker_leases(&self) -> &BTreeMap<u16, (NodeId, u64)> {
        self.roster.worker_leases()
    }

    pub fn draining(&self) -> &BTreeSet<NodeId> {
        self.roster.draining()
    }

    /// The highest level of the commands that a node applies, as far as it has announced one.
    pub fn command_level(&self, node: NodeId) -> u16 {
        self.roster.command_level(node)
    }

    pub fn has_announced_level(&self, node: NodeId) -> bool {
        self.roster.has_announced_level(node)
    }

    /// The level that every registered node applies.
    pub fn common_level(&self) -> u16 {
        self.roster.common_level()
    }

    pub fn shards(&self) -> &BTreeMap<ShardId, ShardEntry> {
        self.shards.entries()
    }

    /// The outcomes of the clicks that the group has read, summed over all shards.
    pub fn outcomes(&self) -> OutcomeCounts {
        self.shards().values().map(|shard| shard.outcomes).sum()
    }

    pub fn shard(&self, shard: ShardId) -> Option<&ShardEntry> {
        self.shards.get(shard)
    }

    /// The offset ranges that operators told the shard to skip; `None` if there are none.
    pub fn skips(&self, shard: ShardId) -> Option<&ShardSkips> {
        self.shards.skips(shard)
    }

    /// The windows by minute. Cloning the map is cheap, because it copies only pointers.
    pub fn windows(&self) -> &BTreeMap<Minute, Arc<Window>> {
        self.windows.minutes()
    }

    /// The marks by minute. Cloning the map is cheap, because it copies only pointers.
    pub fn marks(&self) -> &BTreeMap<Minute, Arc<MarkedMinute>> {
        &self.marks.minutes
    }

    /// The blocks a new owner of the shard must know to go on deduplicating.
    pub fn seen_blocks(&self, shard: ShardId) -> Vec<Arc<SeenBlock>> {
        self.seen.of_shard(shard).cloned().collect()
    }

    pub fn campaign(&self, campaign: CampaignId) -> Option<&Arc<Campaign>> {
        self.catalogue.get(campaign)
    }

    /// The campaign's delivery and daily spend. `None` if the campaign has no delivery settings and may always be
    /// served.
    pub fn delivered(&self, campaign: CampaignId) -> Option<&Arc<Delivered>> {
        self.catalogue.delivered(campaign)
    }

    pub fn campaign_state(&self, campaign: CampaignId) -> CampaignState {
        self.catalogue.state(campaign)
    }

    /// Who paused or archived the campaign. `None` for an active campaign, and for a campaign that was stopped below
    /// command level 7.
    pub fn state_author(&self, campaign: CampaignId) -> Option<&Arc<StateAuthor>> {
        self.catalogue.authors().get(&campaign)
    }

    /// What a campaign's state and delivery allow at this time of the log. `complete_to_ms` is
    /// [`GroupState::complete_to_ms`], which a caller reads once for many campaigns.
    pub fn delivery_facts(&self, campaign: &Campaign, at_ms: UnixMillis, complete_to_ms: UnixMillis) -> DeliveryFacts {
        let campaign_id = campaign.terms.campaign_id;
        let delivered = self.delivered(campaign_id);
        let facts = delivered.map_or_else(DeliveryFacts::default, |known| {
            known.facts(self.paced_budget(campaign), at_ms, complete_to_ms)
        });
        DeliveryFacts { closed: self.campaign_state(campaign_id).closed().or(facts.closed), ..facts }
    }

    /// The delivery that a campaign's terms have under this revision, in force or replaced.
    pub fn delivery_of(&self, campaign: CampaignId, revision: u64) -> Option<&Arc<Delivery>> {
        self.catalogue.delivery_of(campaign, revision)
    }

    /// The delivery of planned terms. `None` if the plan leaves the delivery unchanged.
    pub fn planned_delivery(&self, plan: &PlannedTerms) -> Option<&Arc<Delivery>> {
        self.catalogue.planned_delivery(plan)
    }

    /// The fields that a plan changes. `None` if the plan replaces all terms.
    pub fn planned_fields(&self, plan: &PlannedTerms) -> Option<TermsFields> {
        self.catalogue.planned_fields().get(plan).copied()
    }

    pub fn campaigns(&self) -> &BTreeMap<CampaignId, Arc<Campaign>> {
        self.catalogue.campaigns()
    }

    pub fn ad(&self, ad: AdId) -> Option<Ad> {
        self.ads.get(ad)
    }

    pub fn ad_history(&self) -> &AdHistory {
        &self.ads.history
    }

    /// Returns up to `count` ads with ids above `after`, in order of id.
    pub fn some_ads(&self, after: AdId, count: usize) -> Vec<(AdId, Ad)> {
        self.ads.some(after, count)
    }

    /// The campaign's planned terms, ordered by start time.
    pub fn planned_terms(&self, campaign: CampaignId) -> Vec<Arc<CampaignTerms>> {
        self.catalogue.planned_of(campaign).cloned().collect()
    }

    /// The earliest time of all planned terms.
    pub fn first_planned_ms(&self) -> Option<UnixMillis> {
        self.catalogue.planned().keys().map(|plan| plan.effective_from_ms).min()
    }

    /// Planned terms whose time has come, the first of each campaign.
    pub fn due_terms(&self, now_ms: UnixMillis) -> Vec<PlannedTerms> {
        let mut due: Vec<PlannedTerms> =
            self.catalogue.planned().keys().filter(|plan| plan.effective_from_ms <= now_ms).copied().collect();
        due.dedup_by_key(|plan| plan.campaign_id);
        due
    }

    /// The part of a campaign's budget that active leases reserve.
    pub fn leased_micros(&self, campaign: CampaignId) -> Micros {
        self.escrow.held_micros(campaign)
    }

    pub fn leases(&self) -> impl Iterator<Item = (LeaseId, Lease)> {
        self.escrow.all()
    }

    /// What verdicts have taken off the campaign's `spend_micros`. [`GroupState::amounts`] has the figure for users.
    pub fn given_back(&self, campaign: CampaignId) -> GivenBack {
        let live = self.credits.given_back(campaign);
        let nightly = self.billed_late.credit(campaign);
        GivenBack {
            clicks: live.clicks.saturating_add_signed(nightly.clicks),
            micros: live.micros.saturating_add(nightly.micros),
        }
    }

    /// Number of clicks that got no credit because the table of judged clicks was full.
    pub fn refused_credits(&self) -> u64 {
        self.credits.refused()
    }

    /// The next offset to read in a partition of the `verdicts` topic with this id.
    pub fn verdicts_read_to(&self, topic: Option<LogId>, partition: u16) -> u64 {
        self.credits.read_to(topic, partition)
    }

    /// The topic `verdicts` that the group has read last.
    pub fn verdicts_topic(&self) -> Option<LogId> {
        self.credits.topic()
    }

    /// Whether the group records the prices at which it charges clicks. At level 9 it starts with the first verdict
    /// command.
    pub fn notes_prices(&self) -> bool {
        self.hands_over_days() || self.credits.prices().is_some()
    }

    /// Terms that were replaced before PostgreSQL had them, by revision.
    pub fn replaced_terms(&self) -> &BTreeMap<u64, Arc<CampaignTerms>> {
        self.catalogue.replaced()
    }

    /// PostgreSQL holds every campaign's terms up to this revision; 0 if nothing was reported yet.
    pub fn exported_terms(&self) -> u64 {
        self.catalogue.exported_through()
    }

    /// The revision of the terms that came into force last; 0 without campaigns.
    pub fn newest_terms(&self) -> u64 {
        self.catalogue.newest_revision()
    }

    /// The lowest watermark of the group's shards. Never goes back.
    pub fn watermark_ms(&self) -> UnixMillis {
        self.shards.watermark_ms()
    }

    /// Log index of the newest entry that changed a fired window.
    pub fn newest_revision(&self) -> u64 {
        self.publication.newest_revision()
    }

    /// The revision up to which all window changes are in the `window_counts` topic.
    pub fn published_revision(&self) -> u64 {
        self.publication.published_revision()
    }

    /// Whether the `window_counts` topic gets only final rows, in blocks.
    pub fn publishes_blocks(&self) -> bool {
        self.publication.publishes_blocks()
    }

    /// Wall time before which every arrived click of this group is in the counts and in the spend.
    pub fn complete_to_ms(&self) -> UnixMillis {
        self.shards.complete_to_ms()
    }

    /// As [`GroupState::complete_to_ms`], but also covers every click that an expected region has accepted. Budgets and
    /// leases use this time.
    pub fn complete_to_everywhere_ms(&self) -> UnixMillis {
        let of_regions = self.regions_complete_to_ms().filter(|_| !is_broken("region-lag-ignored"));
        self.complete_to_ms().min(of_regions.unwrap_or(UnixMillis::MAX))
    }

    /// The time up to which the slowest expected region has delivered its clicks. `None` if the group expects no
    /// region.
    pub fn regions_complete_to_ms(&self) -> Option<UnixMillis> {
        self.regions.complete_to_ms()
    }

    /// The time from which an expected region may owe clicks to the shard. `None`: the group expects none.
    ///
    /// The time is never before the last adoption of a topic: a mirror resends everything into an adopted topic, and
    /// budgets were already charged for those clicks.
    pub fn owed_from_ms(&self, shard: ShardId) -> Option<UnixMillis> {
        let adopted_ms = self.adoptions.last().map_or(0, |adoption| adoption.decision.at_ms);
        self.regions.complete_in_shard_ms(shard).map(|complete_ms| complete_ms.max(adopted_ms))
    }

    /// The regions that are expected or were heard, in the order of their names.
    pub fn regions(&self) -> Vec<RegionProgress> {
        self.regions.progress()
    }

    /// The `[region] secondaries` that a node has announced.
    pub fn secondaries_of(&self, node: NodeId) -> BTreeSet<String> {
        self.regions.listed_by(node)
    }

    /// The `written_ms` of a region's newest heartbeat that the shard has read, or 0.
    pub fn heartbeat_ms(&self, region: &str, shard: ShardId) -> UnixMillis {
        self.regions.written_ms(region, shard)
    }

    /// Whether this worker id and another node's map to the same id in a region's smaller range.
    pub fn shares_region_worker(&self, worker: u16) -> bool {
        self.roster.shares_region_worker(worker)
    }

    /// The windows with revisions that are not published yet. Only pointers are copied, for use outside the lock.
    pub fn unpublished_windows(&self) -> Vec<(Minute, Arc<Window>)> {
        let published = self.published_revision();
        let is_new = |window: &Window| window.newest_revision().is_some_and(|newest| newest > published);
        self.windows()
            .iter()
            .filter(|(_, window)| is_new(window))
            .map(|(minute, window)| (*minute, Arc::clone(window)))
            .collect()
    }

    /// The minute before which every window is final and completely published.
    pub fn published_before(&self) -> Minute {
        let published = self.published_revision();
        let is_due = |window: &Window| window.newest_revision().is_none_or(|newest| newest > published);
        let first_due = self.windows().iter().find(|(_, window)| is_due(window)).map(|(minute, _)| *minute);
        let final_before = self.event_time().final_before(self.watermark_ms());
        first_due.map_or(final_before, |first_due| first_due.min(final_before))
    }

    /// The state's memory charge, which is maintained incrementally. The invariant checks compare it with a recount.
    pub fn held(&self) -> HeldState {
        HeldState { cells: self.windows.charge(), seen: self.seen.charge(), texts: self.id_texts.charge() }
    }

    /// The id of an ad, a campaign or an advertiser as users write it. Falls back to the decimal digits if the group no
    /// longer has the string id.
    pub fn written(&self, id: u64) -> String {
        self.text_of(id).map_or_else(|| id.to_string(), str::to_owned)
    }

    /// The id with its text, which is empty if [`GroupState::text_of`] has none.
    pub fn text_id(&self, id: u64) -> TextId {
        TextId { id, text: self.text_of(id).unwrap_or_default().to_owned() }
    }

    /// The table of string ids. It is cheap to clone, for use outside the lock.
    pub fn id_texts(&self) -> &IdTexts {
        &self.id_texts
    }

    /// The string id behind a numeric id. `None` if the id is a plain number, or the group no longer has the string.
    pub fn text_of(&self, id: u64) -> Option<&str> {
        if is_of_text(id) { self.id_texts.get(id) } else { None }
    }

    /// Captures the state for a snapshot. It copies only pointers under the caller's lock; encode the result outside
    /// the lock.
    pub fn freeze(&self) -> FrozenState {
        FrozenState(self.clone())
    }

    pub(crate) fn put_head(&self, head: &mut HeadWriter) -> Result<(), HeadError> {
        // Destructure without `..`, so that a new part does not compile until it is added to the snapshot.
        let GroupState {
            group,
            settings,
            log_id,
            adoptions,
            cluster_id,
            roster,
            shards,
            publication,
            catalogue,
            seen: _,
            windows,
            id_texts,
            ads,
            escrow,
            credits,
            regions,
            billed_late,
            level_9,
            accounts,
            marks: _,
        } = self;
        head.put(&GROUP, group)?;
        head.put(&SETTINGS, settings)?;
        head.put(&LOG_ID, log_id)?;
        head.put(&ADOPTIONS, adoptions)?;
        head.put(&CLUSTER_ID, cluster_id)?;
        roster.put(head)?;
        shards.put(head)?;
        publication.put(head)?;
        catalogue.put(head)?;
        windows.put(head)?;
        id_texts.put(head)?;
        ads.put(head)?;
        escrow.put(head)?;
        credits.put(head)?;
        regions.put(head)?;
        level_9.put(head)?;
        accounts.put(head)?;
        billed_late.put(head)
    }

    /// Reads the snapshot head. Campaigns, leases, judged clicks, ads, seen ids, windows and string ids follow in
    /// chunks.
    pub(crate) fn take_head(head: &mut HeadReader) -> Result<GroupState, HeadError> {
        Ok(GroupState {
            group: head.take(&GROUP)?,
            settings: head.take(&SETTINGS)?,
            log_id: head.take(&LOG_ID)?,
            adoptions: head.take(&ADOPTIONS)?,
            cluster_id: head.take(&CLUSTER_ID)?,
            roster: Roster::take(head)?,
            shards: Shards::take(head)?,
            publication: Publication::take(head)?,
            catalogue: Catalogue::take(head)?,
            seen: SeenIds::default(),
            windows: Windows::take(head)?,
            id_texts: IdTexts::take(head)?,
            ads: Ads::take(head)?,
            escrow: Escrow::take(head)?,
            credits: Credits::take(head)?,
            regions: Regions::take(head)?,
            billed_late: BilledLate::take(head)?,
            level_9: level_9::Accounts::take(head)?,
            accounts: Accounts::take(head)?,
            marks: Marks::default(),
        })
    }
}

/// A point-in-time copy of the state. It shares its cells with the live state.
#[derive(Debug)]
pub struct FrozenState(GroupState);

impl FrozenState {
    pub fn state(&self) -> &GroupState {
        &self.0
    }
}
