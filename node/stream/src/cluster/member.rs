//! Makes a process a member of the cluster, over the four seams: replicas, shards, placement, presence, budgets. They
//! start in the order of their dependencies, and stop in the reverse order.
//!
//! Everything here runs the same way in production and in a simulation. In production the server
//! provides the seams, and adds HTTP and PostgreSQL.

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use actix::Actor;
use clicktally_budget::BudgetRules;
use clicktally_proto::click_log::ClickLog;
use clicktally_proto::clock::Clock;
use clicktally_proto::command::{GroupSettings, NodeRecord};
use clicktally_proto::counts::window_block::ReportRows;
use clicktally_proto::identity::cluster_id::ClusterId;
use clicktally_proto::identity::ids::NodeId;
use clicktally_proto::identity::shard_key::Partitioner;
use clicktally_raft_store::OpenError;
use clicktally_raft_store::group::Group;
use clicktally_raft_store::peers::transport::PeerTransport;
use clicktally_raft_store::storage::Storage;
use clicktally_raft_store::store::RaftStore;
use clicktally_raft_store::store_config::StoreConfig;
use clicktally_runtime::actor_threads::{ActorThreads, Stopped};
use clicktally_runtime::halts::{Halts, Part};
use clicktally_runtime::job::Jobs;
use clicktally_state::liveness::Heartbeat;
use futures::future::BoxFuture;
use tokio::sync::watch;
use tokio::task::JoinSet;

use crate::budget::BudgetDesk;
use crate::cluster::departure;
use crate::cluster::founding;
use crate::cluster::leadership_keeper::LeadershipKeeper;
use crate::cluster::membership::{self, BuildLevel, JoinError};
use crate::cluster::placement_actor::PlacementActor;
use crate::cluster::presence::Presence;
use crate::cluster::terms_keeper;
use crate::cluster::voter_keeper::VoterKeeper;
use crate::log_clock::LogClock;
use crate::shard::{ShardHost, ShardHostConfig, ShardMeters};
use crate::sink::window_publisher;

/// How long background tasks may take to end.
const STOP_DEADLINE: Duration = Duration::from_secs(5);

/// The configuration of a member. Its counting threads come with [`Seams`].
#[derive(Debug, Clone)]
pub struct MemberConfig {
    pub store: StoreConfig,
    pub settings: GroupSettings,
    /// The record that every group registers.
    pub record: NodeRecord,
    /// A number that changes each time the node restarts.
    pub incarnation: u64,
    /// The cluster's id, if it is new and this node is the first to propose one.
    pub cluster: ClusterId,
    pub report_rows: ReportRows,
    /// For how long the clicks of a stopped campaign are still billed. `None`: for ever.
    pub free_after_stop_ms: Option<u64>,
    /// A node that is silent for longer is considered dead.
    pub lease: Duration,
    /// How many members of each group vote.
    pub voters: usize,
    /// See [`BuildLevel`].
    pub auto_finalize: bool,
    pub shard_host: ShardHostConfig,
    pub budget_rules: BudgetRules,
}

/// The interfaces between a member and the outside world.
pub struct Seams {
    pub clock: Arc<dyn Clock>,
    pub log: Arc<dyn ClickLog>,
    pub storage: Arc<dyn Storage>,
    pub transport: Arc<dyn PeerTransport>,
    /// Threads for shards only.
    pub shard_threads: ActorThreads,
    /// Threads for all other actors.
    pub actor_threads: ActorThreads,
}

/// A running member. End it with [`Member::stop`]; dropping it is a crash.
pub struct Member {
    config: MemberConfig,
    /// `None` on a node without replicas.
    store: Option<RaftStore>,
    groups: Arc<[Group]>,
    clock: Arc<dyn Clock>,
    log_clock: Arc<LogClock>,
    halts: Arc<Halts>,
    log: Arc<dyn ClickLog>,
    actor_threads: Arc<ActorThreads>,
    /// `Some` until the shards are hosted on them.
    shard_threads: Option<ActorThreads>,
    tasks: JoinSet<()>,
    stop: watch::Sender<bool>,
    shards: Option<ShardHost>,
    /// `Some` once this node has joined. A graceful stop uses it to announce that the node is leaving.
    presence: Option<Presence>,
}

impl Member {
    /// Opens the replicas. Serve [`RaftStore::peer_service`] of [`Member::store`] right after, then [`Member::join`].
    #[clicktally_proto::boxed]
    pub async fn open(config: MemberConfig, seams: Seams) -> Result<Member, OpenError> {
        let (storage, transport) = (Arc::clone(&seams.storage), Arc::clone(&seams.transport));
        let store = RaftStore::open(config.store.clone(), storage, transport, Arc::clone(&seams.clock)).await?;
        let mut member = Member::without_replicas(config, seams);
        member.groups = store.groups().cloned().collect();
        member.store = Some(store);
        Ok(member)
    }

    /// For a node that only captures. It has no groups and does not join: it only runs jobs and tasks.
    pub fn without_replicas(config: MemberConfig, seams: Seams) -> Member {
        let Seams { clock, log, shard_threads, actor_threads, .. } = seams;
        Member {
            config,
            store: None,
            groups: Vec::new().into(),
            halts: Arc::new(Halts::new(Arc::clone(&clock))),
            log_clock: Arc::new(LogClock::new(Arc::clone(&clock))),
            clock,
            log,
            actor_threads: Arc::new(actor_threads),
            shard_threads: Some(shard_threads),
            tasks: JoinSet::new(),
            stop: watch::Sender::new(false),
            shards: None,
            presence: None,
        }
    }

    /// `None` on a node without replicas.
    pub fn store(&self) -> Option<&RaftStore> {
        self.store.as_ref()
    }

    /// The index is the group's id.
    pub fn groups(&self) -> &Arc<[Group]> {
        &self.groups
    }

    /// `None` if this node counts no shards, or has not joined yet.
    pub fn meters(&self) -> Option<Arc<ShardMeters>> {
        self.shards.as_ref().map(ShardHost::meters)
    }

    /// The parts of this node that are halted until an operator acts.
    pub fn halts(&self) -> Arc<Halts> {
        Arc::clone(&self.halts)
    }

    pub fn log_clock(&self) -> Arc<LogClock> {
        Arc::clone(&self.log_clock)
    }

    /// Turns true when this member stops.
    pub fn stopped(&self) -> watch::Receiver<bool> {
        self.stop.subscribe()
    }

    /// Starts background jobs, which end when this member stops.
    pub fn jobs(&self) -> Jobs {
        let (threads, clock) = (Arc::clone(&self.actor_threads), Arc::clone(&self.clock));
        Jobs { threads, clock, halts: self.halts(), stop: self.stopped() }
    }

    /// Runs a task beside the member's own tasks. It should end soon after [`Member::stopped`] turns true; otherwise it
    /// is aborted. If it panics, `part` is halted.
    pub fn spawn(&mut self, part: Part, task: impl Future<Output = ()> + Send + 'static) {
        let halts = Arc::clone(&self.halts);
        self.tasks.spawn(async move { halts.supervise(part, task).await });
    }

    /// Makes this node known, starts its work, and returns its Snowflake worker id. Waits for a leader as long as it
    /// takes. The future is boxed for the reason that [`RaftStore::open`] gives.
    pub fn join(&mut self) -> BoxFuture<'_, Result<u16, JoinError>> {
        Box::pin(self.register_and_start())
    }

    async fn register_and_start(&mut self) -> Result<u16, JoinError> {
        let store = self.store().ok_or(JoinError::NoReplicas)?;
        let refused = store.refused();
        let announcer = store.announcer().clone();
        let MemberConfig { settings, record, incarnation, lease, voters, .. } = self.config.clone();
        let node = record.node;
        let myself = Heartbeat {
            node,
            incarnation,
            accepts_shards: record.can_aggregate,
            is_leaving: false,
            threads: u16::try_from(self.actor_threads.count()).unwrap_or(u16::MAX),
            loads: Vec::new(),
        };
        let can_aggregate = record.can_aggregate;
        let level = BuildLevel { level: self.config.store.command_level, auto_finalize: self.config.auto_finalize };
        let kept = Arc::clone(&self.log_clock).keep(Arc::clone(&self.log), self.halts(), self.stopped());
        self.spawn(Part::LogClock, kept);
        let worker = tokio::select! {
            biased;
            joined = membership::join(&self.groups, settings, record, incarnation, level, self.stopped()) => joined?,
            reason = refused => return Err(JoinError::Refused(reason)),
        };
        let founded =
            founding::found(Arc::clone(&self.groups), self.config.cluster, self.config.report_rows, self.stopped());
        self.spawn(Part::Founding, founded);
        if can_aggregate && let Some(threads) = self.shard_threads.take() {
            let (shared, log, clock) = (self.shared_groups(), Arc::clone(&self.log), Arc::clone(&self.clock));
            let (config, halts) = (self.config.shard_host.clone(), Arc::clone(&self.halts));
            let log_clock = Arc::clone(&self.log_clock);
            self.shards = Some(ShardHost::start(config, shared, log, clock, log_clock, threads, halts));
        }
        let clock = Arc::clone(&self.clock);
        let presence = Presence::new(announcer, myself, self.meters(), Arc::clone(&clock));
        self.spawn(Part::Presence, presence.clone().keep_alive(lease, self.stopped()));
        let keeper = LeadershipKeeper::new(node, Arc::clone(&self.groups), presence.clone(), Arc::clone(&clock), lease);
        self.spawn(Part::Leadership, keeper.run(self.stopped()));
        let terms = terms_keeper::run(
            Arc::clone(&self.groups),
            Arc::clone(&clock),
            self.log_clock(),
            self.config.free_after_stop_ms,
            self.stopped(),
        );
        self.spawn(Part::PlannedTerms, terms);
        let keeper = VoterKeeper::new(node, Arc::clone(&self.groups), presence.clone(), clock, lease, voters);
        self.spawn(Part::Voters, keeper.run(self.stopped()));
        self.presence = Some(presence);
        self.place_and_publish(lease).await.map_err(|Stopped| JoinError::Stopped)?;
        Ok(worker)
    }

    async fn place_and_publish(&mut self, lease: Duration) -> Result<(), Stopped> {
        let groups = Arc::clone(&self.groups);
        for (slot, group) in groups.iter().enumerate() {
            let (log, halts) = (Arc::clone(&self.log), Arc::clone(&self.halts));
            let publisher = window_publisher::run(group.clone(), log, halts, self.stop.subscribe());
            self.spawn(Part::WindowPublisher(group.id()), publisher);
            let placement = PlacementActor::new(group.clone(), Arc::clone(&self.groups), lease);
            self.actor_threads.run(slot, || placement.start()).await?;
        }
        Ok(())
    }

    /// Answers budget checks from this node's replicas.
    pub fn budget_desk(&mut self) -> BudgetDesk {
        let partitioner = Partitioner::new(self.config.store.groups);
        let (clock, log_clock) = (Arc::clone(&self.clock), Arc::clone(&self.log_clock));
        let desk = BudgetDesk::new(self.shared_groups(), partitioner, clock, log_clock, self.config.budget_rules);
        self.spawn(Part::Budgets, desk.upkeep(self.stopped()));
        desk
    }

    pub fn shared_groups(&self) -> Vec<Arc<Group>> {
        self.groups.iter().cloned().map(Arc::new).collect()
    }

    /// Hands its shards and leadership to other nodes, then ends everything in order. Acknowledged clicks are safe
    /// before and after.
    #[clicktally_proto::boxed]
    pub async fn stop(mut self) {
        if let Some(presence) = self.presence.take() {
            departure::depart(self.node(), &self.groups, &presence, self.config.lease, self.clock.as_ref()).await;
        }
        self.stop.send_replace(true);
        if let Some(shards) = self.shards.take() {
            shards.stop().await;
        }
        let ended = async { while self.tasks.join_next().await.is_some() {} };
        if tokio::time::timeout(STOP_DEADLINE, ended).await.is_err() {
            tracing::warn!("some tasks did not end in time");
        }
        self.tasks.shutdown().await;
        if let Some(store) = self.store {
            store.shutdown().await;
        }
    }

    fn node(&self) -> NodeId {
        self.config.record.node
    }
}
