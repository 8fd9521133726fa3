//! Everything a handler may use. The node provides the parts.
//!
//! The parts are here and not beside their handlers, because handlers import the state.

pub mod catalogue_copy;
pub mod first_visitors;
pub mod group_rules;
pub mod id_minter;
pub mod link_queue;
pub mod near_campaigns;
pub mod packer;
pub mod pixel_tally;
pub mod recent_clicks;
pub mod recent_counts;
pub mod region_link;
pub mod region_rates;
mod spare_clicks;
pub mod startup;
pub mod webhook_hosts;

use std::sync::Arc;
use std::time::Duration;

use clicktally_capture::arrival::AgeLimits;
use clicktally_capture::gate::Gate as ClickGate;
use clicktally_database::reports::ReportStore;
use clicktally_forms::pdf::Fonts;
use clicktally_ports::PrivacyIntake;
use clicktally_ports::privacy::PrivacyExport;
use clicktally_ports::{Books, BudgetLane, ClickSpool, HaltedParts, InvalidClicks, LineProofs, OwnShards, RawClicks};
use clicktally_privacy::Hidden;
use clicktally_proto::ad_history::{Made, UnknownPayer};
use clicktally_proto::click_log::{ClickLog, LogError, OutRecord};
use clicktally_proto::clock::Clock;
use clicktally_proto::command::Rejection;
use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::identity::cluster_id::ClusterId;
use clicktally_proto::identity::id_text::TextId;
use clicktally_proto::identity::ids::{AdId, AdvertiserId, CampaignId, NodeId};
use clicktally_proto::identity::log_id::LogId;
use clicktally_proto::identity::near_id::near_id;
use clicktally_proto::identity::shard_key::{Partitioner, ShardId};
use clicktally_raft_store::group::Group;
use parking_lot::Mutex;
use tokio::sync::watch;

use self::catalogue_copy::CatalogueCopy;
use self::group_rules::GroupRules;
use self::id_minter::IdMinter;
use self::recent_clicks::RecentClicks;
use self::recent_counts::RecentCounts;
use self::region_link::RegionLink;
use self::region_rates::RegionRates;
use self::startup::Startup;
use self::webhook_hosts::WebhookHosts;
use crate::access::address_rates::AddressRates;
use crate::access::capture_slots::CaptureSlots;
use crate::access::dsp_quotas::DspQuotas;
use crate::access::gate::Gate;
use crate::access::heavy_reads::HeavyReads;
use crate::access::principal::{Advertisers, Tenant};
use crate::access::request_log::RequestLog;
use crate::access::signed_link::Links;
use crate::access::source::Sources;
use crate::problem::{ItemError, Problem, ProblemKind};
use crate::quality::tally::QualityTally;

/// A node is not ready while a replica was last proven current longer ago than this.
pub const READY_STALENESS_MAX: Duration = Duration::from_secs(5);

/// Those roles of this node that have routes of their own. Every member answers the other routes: health,
/// metrics, members, campaigns.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Roles {
    /// Takes clicks.
    pub capture: bool,
    /// Answers queries and budget checks.
    pub serve: bool,
}

pub struct ApiState {
    pub node: NodeId,
    pub roles: Roles,
    /// The local replicas; the index is the group id, and every group has one. Empty with `catalogue_copy`.
    pub groups: Vec<Arc<Group>>,
    /// Only a capture node without replicas has it.
    pub catalogue_copy: Option<Arc<CatalogueCopy>>,
    /// A node that is silent for longer is considered dead.
    pub node_lease: Duration,
    pub partitioner: Partitioner,
    pub group_rules: GroupRules,
    pub clock: Arc<dyn Clock>,
    pub log: Arc<dyn ClickLog>,
    pub spool: Arc<dyn ClickSpool>,
    pub packers: packer::Packers,
    pub recent_clicks: Mutex<RecentClicks>,
    pub recent_counts: RecentCounts,
    pub near_campaigns: near_campaigns::NearCampaigns,
    pub region_rates: Arc<RegionRates>,
    pub dsp_quotas: DspQuotas,
    pub quality: Arc<QualityTally>,
    /// Armed once a worker id is leased. Until then clicks without an `event_id` are refused.
    pub minter: IdMinter,
    pub budget: Arc<dyn BudgetLane>,
    pub shards: Arc<dyn OwnShards>,
    pub halted: Arc<dyn HaltedParts>,
    pub raw_clicks: Arc<dyn RawClicks>,
    pub invalid_clicks: Arc<dyn InvalidClicks>,
    pub privacy_export: Arc<dyn PrivacyExport>,
    pub line_proofs: Arc<dyn LineProofs>,
    pub books: Arc<dyn Books>,
    /// Connects on first use. Without it, only minutes that the replicas hold can be queried.
    pub postgres: Option<ReportStore>,
    /// How long a request waits for a short query of PostgreSQL.
    pub query_deadline: Duration,
    pub privacy: Arc<dyn PrivacyIntake>,
    /// The subjects that are erased or have opted out; about a second old.
    pub hidden: Hidden,
    pub sources: Sources,
    pub age_limits: AgeLimits,
    /// The origins whose pages may send clicks.
    pub allowed_origins: Vec<String>,
    pub webhook_hosts: WebhookHosts,
    /// `None`: only direct requests from this machine are answered, and those may do everything.
    pub gate: Option<Arc<Gate>>,
    /// Where browsers reach the cluster, without a slash at its end.
    pub public_url: Option<String>,
    /// `[invoices] seller_name`, which the page shows to advertisers.
    pub seller_name: Option<String>,
    /// Where operators reach this node's admin port, if it has one.
    pub admin_url: Option<String>,
    /// Why nothing is written to the log or the spool, while this node's disk is full.
    pub full_disk: watch::Receiver<Option<String>>,
    /// The keys of the interfaces that other hosts can reach without TLS.
    pub insecure_listeners: Vec<&'static str>,
    /// See `ClusterView::findings`.
    pub findings: watch::Receiver<Vec<String>>,
    pub request_log: RequestLog,
    pub click_gate: ClickGate,
    pub links: Arc<Links>,
    pub link_queue: Arc<link_queue::LinkQueue>,
    pub first_visitors: Arc<first_visitors::FirstVisitors>,
    pub pixel_tally: Arc<pixel_tally::PixelTally>,
    pub region_link: Arc<RegionLink>,
    pub address_rates: AddressRates,
    pub capture_slots: CaptureSlots,
    /// Those of `ack=fast`. While the log is away, captures that wait for it take all the others.
    pub fast_capture_slots: CaptureSlots,
    /// Batches of impressions have slots of their own, so that a slow archive holds up no click.
    pub impression_slots: CaptureSlots,
    pub heavy_reads: HeavyReads,
    /// For the PDFs of invoices.
    pub fonts: Fonts,
    pub startup: watch::Receiver<Startup>,
    /// Turns true when the node stops. An answer that has no end of its own ends then.
    pub stopping: watch::Receiver<bool>,
}

/// How long a request waits for the log before its client is told to retry.
const PUBLISH_DEADLINE: Duration = Duration::from_secs(5);

/// How long the log may take to say where it ends.
const LOG_DEADLINE: Duration = Duration::from_secs(1);

impl ApiState {
    /// The end of a shard's log as it answers now.
    ///
    /// # Errors
    /// Why there is no answer, for people.
    pub(crate) async fn log_end(&self, shard: ShardId) -> Result<u64, String> {
        match tokio::time::timeout(LOG_DEADLINE, self.log.end_offset(shard)).await {
            Ok(end) => end.map_err(|error| error.to_string()),
            Err(_) => Err("the log did not answer in time".to_owned()),
        }
    }

    /// # Errors
    /// The disk is full, for people.
    pub(crate) fn require_room(&self) -> Result<(), String> {
        self.full_disk.borrow().clone().map_or(Ok(()), Err)
    }

    /// Writes records, and returns once all are durable.
    ///
    /// # Errors
    /// The request has only `refused` items, or the log has not acknowledged. `item` names one in the answer.
    pub(crate) async fn publish(
        &self,
        item: &str,
        records: Vec<OutRecord>,
        refused: &[ItemError],
    ) -> Result<(), Problem> {
        if records.is_empty() {
            let detail = "every item was refused: errors has the reason for each";
            return Err(Problem::new(ProblemKind::InvalidRequest, detail).with_errors(refused.to_vec()));
        }
        let published = async {
            self.require_room()?;
            published_in_time(self.log.publish(records)).await
        };
        published.await.map_err(|detail| {
            let detail = format!("{detail}; no {item} is acknowledged: the request is safe to retry");
            Problem::new(ProblemKind::LogUnavailable, detail)
        })
    }

    /// The id of the raw topic that the brokers have now; `None` if they give none.
    ///
    /// # Errors
    /// Why there is no answer, for people.
    pub(crate) async fn log_id(&self) -> Result<Option<LogId>, String> {
        match tokio::time::timeout(LOG_DEADLINE, self.log.log_id()).await {
            Ok(id) => id.map_err(|error| error.to_string()),
            Err(_) => Err("the log did not answer in time".to_owned()),
        }
    }

    /// `None` until the cluster has one.
    pub(crate) fn cluster_id(&self) -> Option<ClusterId> {
        self.groups.first().and_then(|group| group.read(|state| state.cluster_id()))
    }

    /// An ad, a campaign or an advertiser as its user writes it.
    pub(crate) fn written(&self, id: u64) -> String {
        let text = |group: &Arc<Group>| group.read(|state| state.text_of(id).map(str::to_owned));
        self.groups.iter().find_map(text).unwrap_or_else(|| id.to_string())
    }

    /// Refuses a text whose id belongs to another one: what is counted under it are the other's clicks.
    pub(crate) fn require_own_id(&self, named: &TextId) -> Result<(), Problem> {
        let holder = self.written(named.id);
        if named.text.is_empty() || holder == named.text || holder == named.id.to_string() {
            return Ok(());
        }
        Err(Problem::invalid(Rejection::TextTaken(TextId { id: named.id, text: holder }).to_string()))
    }

    /// The campaign that the catalogue has for an ad now.
    pub(crate) fn campaign_of_ad(&self, ad: AdId) -> Option<TextId> {
        self.campaign_at(ad, UnixMillis::MAX)
    }

    /// The campaign that an ad had at this time.
    pub(crate) fn campaign_at(&self, ad: AdId, time_ms: UnixMillis) -> Option<TextId> {
        self.campaign_of_click(ad, time_ms, Made::WITHOUT_LINK).ok()?
    }

    /// The campaign that pays now for a link which names only its ad.
    pub(crate) fn campaign_of_link(&self, ad: AdId, made: Made) -> Result<Option<TextId>, UnknownPayer> {
        self.campaign_of_click(ad, UnixMillis::MAX, made)
    }

    fn campaign_of_click(&self, ad: AdId, time_ms: UnixMillis, made: Made) -> Result<Option<TextId>, UnknownPayer> {
        if let Some(copy) = &self.catalogue_copy {
            return copy.campaign_of_click(ad, time_ms, made);
        }
        let Some(group) = self.group_of_ad(ad) else { return Ok(None) };
        group.read(|state| {
            let id = state.ad_history().former_campaign(ad, time_ms, made)?.or(state.ad(ad).map(|ad| ad.campaign_id));
            Ok(id.map(|id| state.text_id(id)))
        })
    }

    /// The local replica that has an ad's entry in the catalogue.
    pub(crate) fn group_of_ad(&self, ad: AdId) -> Option<&Arc<Group>> {
        self.groups.get(usize::from(self.partitioner.group_of_ad(ad).0))
    }

    /// The local replica that owns a campaign.
    pub fn group_of(&self, campaign: CampaignId) -> Option<&Arc<Group>> {
        self.groups.get(usize::from(self.partitioner.group(campaign).0))
    }

    /// Whether a request may see a campaign, and what is counted of it.
    pub(crate) fn shows(&self, tenant: Tenant, campaign: CampaignId) -> bool {
        tenant.0.is_none() || self.owner_of(campaign).is_some_and(|owner| tenant.sees(owner))
    }

    /// The same for a caller that may have a list of advertisers.
    pub(crate) fn lists(&self, advertisers: &Advertisers, campaign: CampaignId) -> bool {
        advertisers.are_all() || self.owner_of(campaign).is_some_and(|owner| advertisers.has(owner))
    }

    /// Whether the campaign does not exist, as far as this node can tell. A secondary region has no campaigns.
    pub(crate) fn lacks_campaign(&self, campaign: CampaignId) -> bool {
        let has_campaigns =
            self.region_link.primary.is_none() && (self.catalogue_copy.is_some() || !self.groups.is_empty());
        has_campaigns && self.owner_of(campaign).is_none()
    }

    /// The campaign of these advertisers that an unknown name may mean.
    pub(crate) fn near_campaign(&self, name: &str, advertisers: &Advertisers) -> Option<String> {
        let search = || near_id(name, |id| self.owner_of(id).is_some());
        // A remembered answer may be older than the campaign, and a name that exists ends the search at once.
        let exists = TextId::of(name).is_ok_and(|named| self.owner_of(named.id).is_some());
        let near = if exists { search() } else { self.near_campaigns.of(name, self.clock.monotonic(), search) }?;
        TextId::of(near.as_str()).is_ok_and(|meant| self.lists(advertisers, meant.id)).then_some(near)
    }

    pub(crate) fn owner_of(&self, campaign: CampaignId) -> Option<AdvertiserId> {
        if let Some(copy) = &self.catalogue_copy {
            return copy.owner_of(campaign);
        }
        self.group_of(campaign)?.read(|state| Some(state.campaign(campaign)?.terms.advertiser_id))
    }

    /// The same, for a request that cannot do without it.
    pub(crate) fn replica_of(&self, campaign: CampaignId) -> Result<&Arc<Group>, Problem> {
        let unready = || Problem::new(ProblemKind::NotReady, "this node has no replica of the campaign's group");
        self.group_of(campaign).ok_or_else(unready)
    }

    /// Waits until this node's replicas of all groups have every entry that was committed before the call.
    pub(crate) async fn read_barriers(&self) -> Result<(), Problem> {
        futures::future::try_join_all(self.groups.iter().map(|group| group.read_barrier())).await?;
        Ok(())
    }
}

pub(crate) async fn published_in_time(publishing: impl Future<Output = Result<(), LogError>>) -> Result<(), String> {
    match tokio::time::timeout(PUBLISH_DEADLINE, publishing).await {
        Ok(published) => published.map_err(|error| error.to_string()),
        Err(_) => Err(format!("the log did not answer within {} s", PUBLISH_DEADLINE.as_secs())),
    }
}
