//! A node as a process: the cluster member over a real clock, disk, network and log. It adds what only a process has:
//! HTTP and PostgreSQL.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use clicktally_api::access::address_rates::AddressRates;
use clicktally_api::access::capture_slots::CaptureSlots;
use clicktally_api::access::dsp_quotas::DspQuotas;
use clicktally_api::access::heavy_reads::{HeavyReads, LONG_QUERIES_MAX};
use clicktally_api::access::request_log::RequestLog;
use clicktally_api::quality::tally::QualityTally;
use clicktally_api::state::group_rules::GroupRules;
use clicktally_api::state::id_minter::IdMinter;
use clicktally_api::state::packer::Packers;
use clicktally_api::state::startup::Startup;
use clicktally_api::state::webhook_hosts::WebhookHosts;
use clicktally_api::{ApiState, Roles};
use clicktally_archive::ArchivedLog;
use clicktally_billing_fraud::InvalidClickList;
use clicktally_billing_privacy::{Exporter, Intake};
use clicktally_capture::gate::Gate as ClickGate;
use clicktally_database::{Database, PoolLimits};
use clicktally_forms::pdf::Fonts;
use clicktally_kafka::KafkaLog;
use clicktally_listener::bind;
use clicktally_privacy::Hidden;
use clicktally_proto::clock::{Clock, SystemClock};
use clicktally_proto::identity::ids::NodeId;
use clicktally_proto::identity::shard_key::Partitioner;
use clicktally_raft_store::OpenError;
use clicktally_raft_store::disk_storage::DiskStorage;
use clicktally_raft_store::group::Group;
use clicktally_raft_store::peers::introduction::require_supported;
use clicktally_raft_store::store::RaftStore;
use clicktally_runtime::actor_threads::ActorThreads;
use clicktally_runtime::halts::Part;
use clicktally_spool::{Spool, drain};
use clicktally_stream::cluster::member::{Member, Seams};
use clicktally_stream::cluster::membership;
use clicktally_stream::verdicts::credit_keeper::CreditKeeper;
use futures::future::LocalBoxFuture;
use sha2::{Digest, Sha256};
use tokio::sync::watch;
use tokio::task::JoinSet;

use crate::archived_clicks::ArchivedClicks;
use crate::books::StoredBooks;
use crate::config::{Config, RegionSection, Role};
use crate::fraud_lists::{self, ListsWatch};
use crate::interface::{LinkKeysWatch, PeerInterface};
use crate::jobs::disk_room::DiskRoom;
use crate::jobs::impressions::pixels::PixelWriter;
use crate::jobs::privacy::erasure::HiddenWatch;
use crate::jobs::privacy::log_retention::LogRetention;
use crate::jobs::regions::expected::ExpectedRegions;
use crate::jobs::regions::heartbeats::{RegionHeartbeats, RegionSettings};
use crate::jobs::regions::progress::RegionSampler;
use crate::jobs::sessions::SessionWatch;
use crate::jobs::unwritten::{Peers, UnwrittenWatch};
use crate::jobs::{database, fraud::ScoringJobs, log_topics::LogTopics};
use crate::line_proofs::ArchivedProofs;
use crate::secondary::{self, PrimaryClient};
use crate::server::auto_join::AutoJoin;
use crate::server::cluster_link::{ClusterLink, Departure};
use crate::server::http_ports::{HttpPorts, follow_files, open_gate, sources_of};
use crate::server::member_config::member_config;
use crate::server::open_log::open_log;
use crate::server::outage;
use crate::server::raft_threads::RaftThreads;
use crate::server::services_watch::{ServicesWatch, while_database_is_own};
use crate::server::startup::{self, StartupWatch};

/// The line that a node logs after [`ClusterNode::until_ready`]. Programs that start a node wait for it.
pub const READY_LINE: &str = "clicktally node is ready";

/// How long the first election may take. The other founders may still be starting.
const JOIN_DEADLINE: Duration = Duration::from_secs(60);
const JOIN_LOOK: Duration = Duration::from_secs(1);
/// Database connections for the queries of one node. Long queries and those that read the archive leave one to the short
/// ones.
const QUERY_CONNECTIONS_MAX: u32 = 2 * LONG_QUERIES_MAX + 1;

/// A running node. End it with [`ClusterNode::stop`]; dropping it is a crash.
pub struct ClusterNode {
    id: NodeId,
    member: Member,
    auto_join: Option<AutoJoin>,
    /// Only a node without replicas has the two. The link becomes a job when the node runs.
    link: Option<ClusterLink>,
    departure: Option<Departure>,
    spool: Arc<Spool>,
    /// Has one task once the node serves. It outlasts the member's own tasks.
    spool_drain: JoinSet<()>,
    startup: watch::Sender<Startup>,
    /// Last, because it must outlive the member.
    _raft_threads: RaftThreads,
}

impl ClusterNode {
    /// Starts the node and joins the cluster. The future is boxed, so that the command line does not compile the server
    /// again.
    ///
    /// # Errors
    /// Fails if something essential is missing, and names the remedy: ports, the data folder, the log and its topics.
    pub fn start(config: Config) -> LocalBoxFuture<'static, anyhow::Result<ClusterNode>> {
        Box::pin(ClusterNode::open_and_join(config, None))
    }

    /// Starts a node that only redirects trackers and spools their clicks, and reports the `outage` as its reason.
    ///
    /// # Errors
    /// As [`ClusterNode::start`].
    pub fn start_for_trackers(config: Config, outage: String) -> LocalBoxFuture<'static, anyhow::Result<ClusterNode>> {
        Box::pin(ClusterNode::open_and_join(config, Some(outage)))
    }

    async fn open_and_join(mut config: Config, outage: Option<String>) -> anyhow::Result<ClusterNode> {
        let clock: Arc<dyn Clock> = Arc::new(SystemClock);
        let http = HttpPorts::open(&config).await?;
        let peers = bind("node.peer_listen", &config.node.peer_listen).await?;
        for key in config.insecure_keys() {
            tracing::warn!("{key} is used between machines without TLS, because node.insecure is true");
        }

        // Open the log first: without its topics there is nothing to count, and wrong partitions or settings must stop
        // the node here.
        let (log, is_log_checked) = open_log(&config, outage.is_some()).await?;

        // The spool's folder has the configured id, so that its clicks survive a change of the running id.
        let folder = config.spool_folder();
        let spool = Spool::open(&folder, config.capture.spool_bytes_max);
        let spool = spool.with_context(|| format!("cannot read the spool {}", folder.display()))?;
        let spool = Arc::new(spool.keeping_damaged_files(config.privacy.set_aside_days));

        let raft = RaftThreads::start(config.cluster.groups).context("starting the threads of Raft")?;
        let between_nodes =
            PeerInterface::open(&config.cluster.name, config.cluster.certificates()?, raft.handle.clone())?;
        let (mut auto_join, mut link) = (None, None);
        if config.cluster.auto_join {
            auto_join = AutoJoin::prepare(&mut config, between_nodes.transport()).await?;
            if auto_join.is_none() {
                link = Some(ClusterLink::enter(&mut config, between_nodes.transport()).await?);
            }
        }
        let acquire_timeout = Duration::from_millis(config.reports.deadline_ms);
        let limits = PoolLimits { connections_max: QUERY_CONNECTIONS_MAX, acquire_timeout };
        let database = Database::connect_lazy(&config.postgres.url, limits).context("[postgres] url")?;
        let threads = |name| ActorThreads::start(name, config.node.actor_threads).context("starting actor threads");
        let seams = Seams {
            clock: Arc::clone(&clock),
            // Shards go on in the archive where the log has lost records that they have not counted.
            log: Arc::new(ArchivedLog::new(Arc::clone(&log), database.clone(), config.archive_location())),
            storage: Arc::new(DiskStorage::new(config.raft_folder())),
            transport: between_nodes.transport(),
            shard_threads: threads("shards")?,
            actor_threads: threads("actors")?,
        };
        let own = member_config(&config, clock.as_ref())?;
        let member = if link.is_some() || outage.is_some() {
            Ok(Member::without_replicas(own, seams))
        } else {
            crate::backup::plant_seeds(&config, &own.store, seams.storage.as_ref(), &seams.transport).await?;
            raft.handle.spawn(Member::open(own, seams)).await?
        };
        if let (Some(auto_join), Err(OpenError::Wiped { .. })) = (&auto_join, &member) {
            auto_join.set_folder_aside()?;
            anyhow::bail!("node {} has lost its disk: start it again, and it joins under a new id", config.node.id);
        }
        let member = member?;
        match member.store() {
            Some(store) => between_nodes.serve(store, peers)?,
            None => drop(peers),
        }
        match &outage {
            Some(outage) => member.halts().halted(outage::PART, outage),
            None => member.jobs().start(LogTopics::new(Arc::clone(&log), is_log_checked)),
        }
        let mut node = ClusterNode {
            id: config.node.id,
            member,
            auto_join,
            departure: link.as_ref().map(ClusterLink::departure),
            link,
            spool,
            spool_drain: JoinSet::new(),
            startup: watch::Sender::new(Startup::Waiting(outage.unwrap_or("the node is starting".to_owned()))),
            _raft_threads: raft,
        };
        if let Err(error) = node.run(config, http, between_nodes, log, clock, database).await {
            node.stop().await;
            return Err(error);
        }
        Ok(node)
    }

    async fn run(
        &mut self,
        config: Config,
        http: HttpPorts,
        between_nodes: PeerInterface,
        log: Arc<KafkaLog>,
        clock: Arc<dyn Clock>,
        database: Database,
    ) -> anyhow::Result<()> {
        let (member, spool) = (&mut self.member, Arc::clone(&self.spool));
        let groups = Arc::clone(member.groups());
        let remedy = if config.cluster.joins {
            "start it again, and run `clicktally cluster add` against a member"
        } else {
            "start the other members, and check that every node has the same [cluster.peers]"
        };
        let has_replicas = member.store().is_some();
        let is_outage = !has_replicas && self.link.is_none();
        let (minter, group_rules, catalogue_copy, announcer) = if let Some(link) = self.link.take() {
            let (minter, rules) = (link.minter.clone(), GroupRules::copied(link.rules.clone()));
            let (catalogue, cluster) = (Arc::clone(&link.catalogue), Arc::clone(&link.cluster));
            member.jobs().start(link);
            (minter, rules, Some(catalogue), Some(Peers::WithoutReplica(cluster)))
        } else if is_outage {
            let rules = GroupRules::copied(vec![config.group_settings().event_time; config.cluster.groups.into()]);
            (IdMinter::default(), rules, Some(outage::journaled_catalogue(&config).await), None)
        } else {
            // This comes before the node proposes anything or migrates the database.
            let mut peers = config.founders()?;
            for status in groups.iter().map(|group| group.status()) {
                peers.extend(status.voters.into_iter().chain(status.learners));
            }
            peers.remove(&config.node.id);
            require_supported(between_nodes.transport().as_ref(), peers).await?;
            let worker = tokio::select! {
                joined = join(member, self.auto_join.as_ref(), &config.region) => joined?,
                () = join_deadline(&groups) => anyhow::bail!("no leader after {} s: {remedy}", JOIN_DEADLINE.as_secs()),
            };
            if let Some(expected) = ExpectedRegions::new(&config.region, &groups) {
                member.jobs().start(expected);
            }
            let minter = IdMinter::default();
            minter.arm(worker);
            let store = member.store().ok_or(membership::JoinError::NoReplicas)?;
            (minter, GroupRules::default(), None, Some(Peers::AsMember(store.announcer().clone())))
        };
        let shared_log = Arc::<KafkaLog>::clone(&log);
        let (request_log, changes) = RequestLog::open(Arc::clone(&clock));
        let settings = Sha256::digest(toml::to_string(&config.masked())?);
        request_log.loaded(&format!("configuration {}", hex::encode(&settings[..8])));
        let services = ServicesWatch {
            config: config.clone(),
            log: Arc::clone(&log),
            database: database.clone(),
            member: groups.first().cloned().zip(member.store().map(RaftStore::peer_service)),
            transport: between_nodes.transport(),
            halts: member.halts(),
            may_use_database: watch::Sender::new(false),
            verdicts: Default::default(),
        };
        follow_files(member, Part::PeerCertificate, between_nodes, &request_log);
        let (fraud, folder) = (config.fraud.clone(), config.node.data_dir.clone());
        let lists_watch = tokio::task::spawn_blocking(move || ListsWatch::open(&fraud, folder)).await??;
        let lists = lists_watch.lists();
        follow_files(member, fraud_lists::PART, lists_watch, &request_log);
        let scoring = ScoringJobs { log: Arc::clone(&log), log_clock: member.log_clock(), lists: lists.clone() };
        let quality = Arc::new(QualityTally::default());
        let (found, findings) = watch::channel(Vec::new());
        let on_database = {
            let shared = database::SharedWithHttp { changes, quality: Arc::clone(&quality), findings: found };
            let config = config.clone();
            move |jobs| database::run(config, groups, shared_log, shared, scoring, jobs)
        };
        let may_use_database = services.may_use_database.subscribe();
        member.spawn(Part::PostgreSql, while_database_is_own(may_use_database, member.jobs(), on_database));
        if has_replicas {
            let credits = CreditKeeper::new(Arc::clone(member.groups()), &log, Arc::clone(&clock))?;
            member.spawn(Part::Credits, credits.run(member.halts(), member.stopped()));
        }
        let partitioner = Partitioner::new(config.cluster.groups);
        let raw_log = Arc::<KafkaLog>::clone(&log);
        let raw_clicks = ArchivedClicks::new(&config, raw_log, database.clone());
        let invalid_clicks = InvalidClickList::new(Arc::clone(&log), database.clone(), config.archive_location());
        let hidden = Hidden::default();
        member.jobs().start(HiddenWatch { database: database.clone(), hidden: hidden.clone() });
        member.jobs().start(LogRetention { config: config.clone(), log: Arc::clone(&log), hidden: hidden.clone() });
        let enrichment = config.enrichment()?;
        let fonts = open_fonts(&config.invoices.font_folder)?;
        let gate = match open_gate(member, &config, &clock, &request_log).await {
            Err(error) if is_outage => Some(outage::closed_gate(&error, &clock)),
            gate => gate?,
        };
        if let Some(gate) = &gate {
            member.jobs().start(SessionWatch { database: database.clone(), gate: Arc::clone(gate) });
        }
        let (links, link_keys) = LinkKeysWatch::open(&config.capture.link_keys, config.capture.trusted_proxies.into())?;
        if let Some(link_keys) = link_keys {
            follow_files(member, Part::LinkKeys, link_keys, &request_log);
        }
        let budget = Arc::new(member.budget_desk());
        let starting = StartupWatch {
            database: database.clone(),
            groups: Arc::clone(member.groups()),
            budget: config.has(Role::Serve).then(|| Arc::clone(&budget)),
            startup: self.startup.clone(),
        };
        if let Some(announcer) = announcer {
            member.spawn(startup::PART, starting.run(services, member.stopped()));
            member.jobs().start(UnwrittenWatch::new(budget.unwritten(), Arc::clone(&spool), announcer));
        }
        let full_disk = DiskRoom::start(&config, &member.jobs(), budget.unwritten(), &clock);
        let region_link = secondary::start(&config, member, &links, &hidden, &database)?;
        let reported = Arc::clone(&region_link);
        let region_settings: RegionSettings = Arc::new(move || reported.heartbeat_settings());
        if config.region.is_secondary() {
            let (region, log) = (config.region.clone(), Arc::<KafkaLog>::clone(&log));
            member.jobs().start(RegionHeartbeats::new(region, region_settings, member, log, budget.unwritten()));
        }
        let pixels = PixelWriter {
            tally: Arc::default(),
            reports: config.report_store(&database),
            primary: config
                .region
                .is_secondary()
                .then(|| PrimaryClient::open(&config.region))
                .transpose()?
                .map(Arc::new),
            clock: Arc::clone(&clock),
            failures: 0,
        };
        if config.has(Role::Capture) {
            member.jobs().start(pixels.clone());
        }
        let state = ApiState {
            node: config.node.id,
            roles: Roles { capture: config.has(Role::Capture), serve: config.has(Role::Serve) },
            groups: member.shared_groups(),
            catalogue_copy,
            node_lease: Duration::from_millis(config.cluster.node_lease_ms),
            partitioner,
            group_rules,
            clock,
            log: Arc::clone(&log) as _,
            spool: Arc::clone(&spool) as _,
            packers: Packers::new(Duration::from_millis(config.capture.pack_wait_ms)),
            recent_clicks: Default::default(),
            link_queue: Default::default(),
            first_visitors: Default::default(),
            pixel_tally: Arc::clone(&pixels.tally),
            recent_counts: Default::default(),
            near_campaigns: Default::default(),
            region_rates: Arc::default(),
            dsp_quotas: DspQuotas::new(config.access.dsp_requests_per_s_max),
            quality,
            minter,
            budget,
            shards: member.meters().unwrap_or_default(),
            halted: member.halts(),
            raw_clicks: Arc::new(raw_clicks),
            invalid_clicks: Arc::new(invalid_clicks),
            privacy_export: Arc::new(Exporter::new(config.privacy_settings(), Arc::clone(&log), database.clone())),
            line_proofs: Arc::new(ArchivedProofs::new(config.clone(), database.clone(), member.stopped())),
            books: Arc::new(StoredBooks::new(config.clone(), database.clone(), member.stopped())),
            privacy: Arc::new(Intake::new(config.privacy_settings(), database.clone())),
            hidden: hidden.clone(),
            postgres: Some(config.report_store(&database)),
            query_deadline: Duration::from_millis(config.reports.deadline_ms),
            sources: sources_of(&config),
            age_limits: config.age_limits(),
            allowed_origins: config.capture.allowed_origins.clone(),
            webhook_hosts: WebhookHosts::new(&config.webhooks.allowed_hosts),
            gate,
            public_url: config.public_url().map(str::to_owned),
            seller_name: Some(config.invoices.seller_name.trim().to_owned()).filter(|name| !name.is_empty()),
            admin_url: (!config.admin.listen.is_empty()).then(|| format!("https://{}", config.http_advertised())),
            full_disk,
            insecure_listeners: config.insecure_keys(),
            findings,
            request_log,
            click_gate: ClickGate { enrichment, ..config.click_gate(lists, hidden) },
            links,
            region_link,
            address_rates: AddressRates::new(config.capture.clicks_per_s_max),
            capture_slots: CaptureSlots::default(),
            fast_capture_slots: CaptureSlots::default(),
            impression_slots: CaptureSlots::default(),
            heavy_reads: HeavyReads::default(),
            fonts,
            startup: self.startup.subscribe(),
            stopping: member.stopped(),
        };
        if config.region.is_primary() && has_replicas {
            let (groups, rates) = (Arc::clone(member.groups()), Arc::clone(&state.region_rates));
            member.jobs().start(RegionSampler { groups, rates });
        }
        // The requests that are answered while the node stops may still add to the spool, and to the pixels' tally.
        let after_last_answer = http.serve(member, state);
        let (halts, patience) = (member.halts(), Duration::from_secs(config.capture.spool_stop_s));
        let mut has_answered = after_last_answer.clone();
        let drained = drain(spool, log, member.halts(), after_last_answer, patience);
        let last_pixels = async move {
            drop(has_answered.wait_for(|has_ended| *has_ended).await);
            pixels.finish().await;
        };
        self.spool_drain.spawn(async move {
            tokio::join!(halts.supervise(Part::Spool, drained), last_pixels);
        });
        Ok(())
    }

    /// Waits until PostgreSQL is migrated, budget checks can answer *serve*, and reports are current. The node takes
    /// clicks before that.
    #[clicktally_proto::boxed]
    pub async fn until_ready(&self) {
        // The wait cannot fail, because the node holds the sender.
        drop(self.startup.subscribe().wait_for(|startup| *startup == Startup::Done).await);
    }

    /// With `[cluster] auto_join` it may differ from `[node] id`.
    pub fn id(&self) -> NodeId {
        self.id
    }

    /// Hands its shards and leadership to other nodes, ends everything in order, and empties the spool. Acknowledged
    /// clicks are safe before and after.
    #[clicktally_proto::boxed]
    pub async fn stop(self) {
        let ClusterNode { member, auto_join, departure, spool, mut spool_drain, .. } = self;
        member.stop().await;
        let has_served = spool_drain.join_next().await.is_some();
        if let Some(auto_join) = auto_join.filter(|_| has_served) {
            auto_join.leave_if_transient(spool.is_empty().await).await;
        }
        if let Some(departure) = departure {
            departure.leave(spool.is_empty().await).await;
        }
    }
}

/// Returns the worker id.
async fn join(member: &mut Member, auto_join: Option<&AutoJoin>, region: &RegionSection) -> anyhow::Result<u16> {
    if let Some(auto_join) = auto_join {
        auto_join.enter().await?;
    }
    let worker = member.join().await?;
    if let Some(auto_join) = auto_join {
        auto_join.drain_if_transient(member.groups()).await?;
    }
    if !region.is_set() {
        return Ok(worker);
    }
    Ok(membership::join_region(&member.groups()[0], region.number, worker, &SystemClock, member.stopped()).await?)
}

fn open_fonts(folder: &str) -> anyhow::Result<Fonts> {
    match folder {
        "" => Ok(Fonts::of_system()),
        folder => Fonts::of_system().with_folder(folder.as_ref()).context("[invoices] font_folder"),
    }
}

/// Ends when the deadline has passed. While a replica receives a snapshot or catches up, that time does not count.
async fn join_deadline(groups: &[Group]) {
    let is_receiving =
        |group: &Group| group.take_catch_up() || (group.leader().is_some() && group.status().last_log.is_none());
    let mut waited = Duration::ZERO;
    while waited < JOIN_DEADLINE {
        tokio::time::sleep(JOIN_LOOK).await;
        waited = if groups.iter().any(is_receiving) { Duration::ZERO } else { waited + JOIN_LOOK };
    }
}
