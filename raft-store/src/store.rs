//! The store runs all Raft groups of one node. It opens them over one log, bootstraps them when the cluster is new,
//! keeps their disk usage small, and shuts them down.
//!
//! *Reads / writes*: the node's [`Storage`]: its identity, the log of all groups, the snapshots of each group.
//! *Promises*: only the node that owns a storage uses it. *On restart*: each group continues from its newest valid
//! snapshot and the log after it. No committed entry is lost, and no entry is applied twice.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use axum::serve::Listener;
use clicktally_proto::clock::Clock;
use clicktally_proto::codec;
use clicktally_proto::fault::is_broken;
use clicktally_proto::identity::ids::NodeId;
use clicktally_proto::identity::shard_key::GroupId;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::{Instant, MissedTickBehavior, interval, timeout};

use crate::admission::{Admission, admit, ask_founders, await_founders, bootstrap, must_found, others};
use crate::blocking;
use crate::fail_stop::{FailStopOnPanic, fail_stop};
use crate::group::Group;
use crate::group::group_core::GroupCore;
use crate::group::pace::{beat, prove_freshness};
use crate::group::state_machine::Raft;
use crate::group::state_machine::StateMachine;
use crate::group_log::GroupLog;
use crate::healing::log::heal_log;
use crate::healing::snapshot::fetch_snapshot;
use crate::open_error::OpenError;
use crate::peers::bundles::Bundler;
use crate::peers::heartbeats::HeartbeatTable;
use crate::peers::messages::KnownOf;
use crate::peers::network::PeerNetwork;
use crate::peers::transport::{PeerCall, PeerTarget, PeerTransport};
use crate::raft_metrics::METRICS;
use crate::serving::announcer::Announcer;
use crate::serving::peer_server;
use crate::serving::peer_service::PeerService;
use crate::snapshots::group_snapshots::GroupSnapshots;
use crate::snapshots::schedule::log_bytes_max;
use crate::storage::{LogStorage, Storage};
use crate::store_config::{SnapshotRules, StoreConfig};

/// How often each replica proves that it is fresh. A budget answer relies on a proof that is at most about twice as
/// old.
pub const FRESHNESS_INTERVAL: Duration = Duration::from_millis(250);
/// How long calls in flight may take to finish when the store shuts down.
const CLOSE_DEADLINE: Duration = Duration::from_secs(2);
/// Maintenance rounds between two searches for log files to delete.
const PURGE_FILES_EVERY: u32 = 10;

/// All Raft groups of a node. Call [`RaftStore::shutdown`] before you drop it.
pub struct RaftStore {
    announcer: Announcer,
    groups: BTreeMap<GroupId, Group>,
    rafts: Vec<Raft>,
    log: Arc<dyn LogStorage>,
    peer_service: Arc<PeerService>,
    tasks: Mutex<Vec<JoinHandle<()>>>,
    listeners: Mutex<Vec<JoinHandle<()>>>,
    stop: watch::Sender<bool>,
    refused: watch::Sender<Option<String>>,
}

impl RaftStore {
    /// Opens every group on the current tokio runtime, which must outlive the store. Serve [`RaftStore::peer_service`]
    /// right after this returns.
    ///
    /// The future is boxed, so that openraft is compiled here and once. An `async fn` is compiled in each crate that
    /// awaits it, with that crate's level of optimisation.
    pub fn open(
        config: StoreConfig,
        storage: Arc<dyn Storage>,
        transport: Arc<dyn PeerTransport>,
        clock: Arc<dyn Clock>,
    ) -> BoxFuture<'static, Result<RaftStore, OpenError>> {
        Box::pin(RaftStore::open_groups(config, storage, transport, clock))
    }

    async fn open_groups(
        config: StoreConfig,
        storage: Arc<dyn Storage>,
        transport: Arc<dyn PeerTransport>,
        clock: Arc<dyn Clock>,
    ) -> Result<RaftStore, OpenError> {
        config.check()?;
        let raft_config = Arc::new(config.raft_config()?);
        claim(storage.as_ref(), &config)?;
        let log = storage.open_log()?;
        let heartbeats = Arc::new(HeartbeatTable::new(config.heartbeat_gap_max));
        let mut store = RaftStore {
            announcer: Announcer::new(Arc::default(), Arc::clone(&heartbeats), Handle::current()),
            groups: BTreeMap::new(),
            rafts: Vec::new(),
            log: log.clone(),
            peer_service: Arc::new(PeerService::new(&config.cluster, config.node, &[])),
            tasks: Mutex::new(Vec::new()),
            listeners: Mutex::new(Vec::new()),
            stop: watch::Sender::new(false),
            refused: watch::Sender::new(None),
        };
        let bundler = Bundler::new(transport.clone(), config.groups);
        let mut cores = Vec::new();
        for group in (0..config.groups).map(GroupId) {
            match open_group(
                &config,
                group,
                storage.as_ref(),
                &log,
                &raft_config,
                &transport,
                &bundler,
                &clock,
                &heartbeats,
            )
            .await
            {
                Ok(core) => {
                    store.rafts.push(core.raft.clone());
                    cores.push(core);
                }
                Err(error) => {
                    // The groups that are already open must release the folder before the caller tries again.
                    store.shutdown().await;
                    return Err(error);
                }
            }
        }
        store.peer_service = Arc::new(PeerService::new(&config.cluster, config.node, &cores));
        let runtime = Handle::current();
        store.announcer = Announcer::new(cores.clone().into(), heartbeats, runtime.clone());
        let mut tasks = Vec::new();
        let origin = Instant::now();
        let heartbeat = Duration::from_millis(config.timing.heartbeat_ms.max(1));
        for core in &cores {
            store.groups.insert(core.id, Group::new(core.clone(), runtime.clone()));
            let beats = beat(core.clone(), origin, heartbeat);
            let proofs = prove_freshness(core.clone(), origin, FRESHNESS_INTERVAL);
            let mut stop = store.stop.subscribe();
            tasks.push(runtime.spawn(async move {
                tokio::select! {
                    biased;
                    _ = stop.wait_for(|stop| *stop) => {}
                    () = beats => {}
                    () = proofs => {}
                }
            }));
            if core.awaits_founders.load(Ordering::Acquire) {
                tasks.push(runtime.spawn(await_founders(core.clone(), config.clone(), store.refused.clone())));
            }
        }
        tasks.push(runtime.spawn(maintain(cores, log, config.snapshots, store.stop.subscribe())));
        *store.tasks.lock() = tasks;
        Ok(store)
    }

    /// Ends if founders that did not answer at the start give a reason against this node's empty disk.
    pub fn refused(&self) -> impl Future<Output = String> + Send + use<> {
        let mut refused = self.refused.subscribe();
        async move {
            let reason = refused.wait_for(Option::is_some).await.ok().and_then(|reason| reason.clone());
            reason.unwrap_or_else(|| "the store has shut down".to_owned())
        }
    }

    pub fn group(&self, group: GroupId) -> Option<&Group> {
        self.groups.get(&group)
    }

    pub fn announcer(&self) -> &Announcer {
        &self.announcer
    }

    pub fn groups(&self) -> impl Iterator<Item = &Group> {
        self.groups.values()
    }

    /// The service that peers call. Serve it only on the peer address.
    pub fn peer_service(&self) -> Arc<PeerService> {
        self.peer_service.clone()
    }

    /// Serves [`RaftStore::peer_service`] over HTTP until the store shuts down.
    pub fn serve(&self, listener: impl Listener) {
        let (service, stop) = (self.peer_service(), self.stop.subscribe());
        let served = tokio::spawn(async move {
            let _guard = FailStopOnPanic("accepting the connections of peers");
            peer_server::serve(listener, service, stop).await;
        });
        self.listeners.lock().push(served);
    }

    /// Stops every group and releases the folder. Idempotent.
    #[clicktally_proto::boxed]
    pub async fn shutdown(&self) {
        self.stop.send_replace(true);
        // Take the tasks out first: a lock guard in the loop's head would be held across its awaits.
        let tasks = std::mem::take(&mut *self.tasks.lock());
        for task in tasks {
            task.abort();
            // This task was aborted on purpose, so its error is expected.
            let _ = task.await;
        }
        for raft in &self.rafts {
            if let Err(error) = raft.shutdown().await {
                tracing::warn!(%error, "a group did not shut down cleanly");
            }
        }
        let listeners = std::mem::take(&mut *self.listeners.lock());
        for mut listener in listeners {
            if timeout(CLOSE_DEADLINE, &mut listener).await.is_err() {
                listener.abort();
            }
        }
        let log = self.log.clone();
        // This waits for the last fsync.
        let _ = blocking::run(move || log.close()).await;
    }
}

#[allow(clippy::too_many_arguments)] // All groups of a node share these arguments; there is one caller.
async fn open_group(
    config: &StoreConfig,
    group: GroupId,
    storage: &dyn Storage,
    log: &Arc<dyn LogStorage>,
    raft_config: &Arc<openraft::Config>,
    transport: &Arc<dyn PeerTransport>,
    bundler: &Arc<Bundler>,
    clock: &Arc<dyn Clock>,
    heartbeats: &Arc<HeartbeatTable>,
) -> Result<Arc<GroupCore>, OpenError> {
    let snapshots = GroupSnapshots::new(group, storage.open_snapshots(group)?, config.command_level);
    let mut log = GroupLog::open(log.clone(), storage.open_promises(group)?, group)?;
    log.restore_vote().await?;
    if let Some(acknowledged) = log.lost()? {
        return Err(OpenError::LogLost { group: group.0, acknowledged, last: log.last_index().unwrap_or(0) });
    }
    let unusable = |source| OpenError::Snapshot { group: group.0, source };
    let level = config.command_level;
    let open = || StateMachine::open(group, snapshots.clone(), clock.clone(), level).map_err(unusable);
    let mut state_machine = open()?;
    let peers: Vec<PeerTarget> = others(config, group).collect();
    let known: Vec<KnownOf> = ask_founders(config, group, transport, PeerCall::KnownOf).await;
    let found = match log.damage().cloned() {
        None => match must_found(config, group, &log, applied_index(&state_machine), &known) {
            Err(error @ OpenError::LogLost { acknowledged, .. }) => {
                // A supervisor starts a refused node again and again. The leader that remembers may be gone by then.
                log.keep_lost(acknowledged).await?;
                return Err(error);
            }
            decided => decided?,
        },
        Some(damage) => {
            let acknowledged = known.iter().filter_map(|known| known.acknowledged).max();
            heal_log(group.0, &mut log, damage, acknowledged, &snapshots, &peers, transport.as_ref()).await?;
            state_machine = open()?;
            false
        }
    };
    let admission = if log.is_pristine() { Some(admit(config, group, transport, found, &known).await) } else { None };
    if admission == Some(Admission::Newcomer) {
        log.keep_newcomer(true).await?;
        for known in &known {
            log.follow_from(known.vote).await?;
        }
    }
    let is_newcomer = log.is_newcomer()?;
    let applied = applied_index(&state_machine);
    if let Some(purged) = log.purged_index().filter(|purged| applied < Some(*purged)) {
        let received = fetch_snapshot(&peers, transport.as_ref(), &snapshots, purged).await;
        let received = received.ok_or(OpenError::SnapshotLost { group: group.0, purged, snapshot: applied })?;
        tracing::warn!(group = group.0, purged, "this replica had no valid snapshot; it uses one from a peer");
        if let Some(last) = received.meta.last_log_id {
            log.agree_with(last).await?;
        }
        snapshots.adopt(received).map_err(unusable)?;
        state_machine = open()?;
    }
    let replica = state_machine.replica();
    let roster = replica.clone();
    let is_registered = Arc::new(move |node| roster.read(|state| state.nodes().contains_key(&node)));
    let heartbeat_deadline = Duration::from_millis(config.timing.election_min_ms);
    let network = PeerNetwork {
        group,
        transport: transport.clone(),
        bundler: bundler.clone(),
        is_registered,
        heartbeat_deadline,
    };
    let failed = |reason: String| OpenError::Raft { group: group.0, reason };
    let raft = Raft::new(config.node, raft_config.clone(), network, log.clone(), state_machine)
        .await
        .map_err(|e| failed(e.to_string()))?;
    if admission == Some(Admission::Founder) {
        bootstrap(config, group, &raft).await?;
    }
    let (transport, clock) = (transport.clone(), clock.clone());
    let heartbeats = Arc::clone(heartbeats);
    let core = GroupCore::new(
        group,
        config,
        raft,
        replica,
        log,
        snapshots,
        transport,
        bundler.clone(),
        clock,
        heartbeats,
        is_newcomer,
    );
    core.awaits_founders.store(admission == Some(Admission::Undecided), Ordering::Release);
    Ok(Arc::new(core))
}

fn applied_index(state_machine: &StateMachine) -> Option<u64> {
    state_machine.last_applied().map(|last| last.index)
}

/// The cluster and the node that the storage belongs to. `None` if no store has been opened on it.
pub fn owner_of(storage: &dyn Storage) -> Result<Option<(String, NodeId)>, OpenError> {
    let damaged = |source| OpenError::Identity { path: storage.place(), source };
    storage.identity()?.map(|frame| codec::decode(&frame).map_err(damaged)).transpose()
}

/// Stores the owner of the storage, or checks it if one is stored.
fn claim(storage: &dyn Storage, config: &StoreConfig) -> Result<(), OpenError> {
    let Some((found_cluster, found_node)) = owner_of(storage)? else {
        let damaged = |source| OpenError::Identity { path: storage.place(), source };
        let frame = codec::encode(&(&config.cluster, config.node)).map_err(damaged)?;
        return Ok(storage.save_identity(&frame)?);
    };
    if (&found_cluster, found_node) == (&config.cluster, config.node) {
        return Ok(());
    }
    Err(OpenError::ForeignFolder { path: storage.place(), found_node, found_cluster })
}

async fn maintain(
    cores: Vec<Arc<GroupCore>>,
    log: Arc<dyn LogStorage>,
    rules: SnapshotRules,
    mut stop: watch::Receiver<bool>,
) {
    let _guard = FailStopOnPanic("keeping snapshots and the log within their limits");
    let mut ticks = interval(rules.check_interval);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut purged_before = Vec::new();
    let mut round = 0_u32;
    loop {
        tokio::select! {
            _ = ticks.tick() => {}
            _ = stop.wait_for(|stop| *stop) => return,
        }
        round = round.wrapping_add(1);
        let used_bytes = log.used_bytes();
        METRICS.log_used(used_bytes);
        if round.is_multiple_of(PURGE_FILES_EVERY) {
            // Repeated searches make the storage copy live entries, so each search needs a reason.
            let purged: Vec<_> = cores.iter().map(|core| core.metrics().purged).collect();
            let groups = cores.iter().map(|core| (core.replica.growth(), core.snapshots.newest_bytes()));
            let is_oversized = used_bytes > log_bytes_max(&rules, groups);
            if is_oversized || purged != purged_before {
                purge_files(&log).await;
                purged_before = purged;
            }
        }
        let due = next_to_snapshot(&cores, &rules);
        for core in &cores {
            if let Err(error) = tend(core, due == Some(core.id)).await {
                tracing::warn!(group = core.id.0, error, "maintenance of a group failed; the next round tries again");
            }
        }
    }
}

async fn purge_files(log: &Arc<dyn LogStorage>) {
    let log = log.clone();
    if let Ok(Err(error)) = blocking::run(move || log.purge_files()).await {
        tracing::warn!(%error, "cannot delete old log files; a later round tries again");
    }
}

/// The groups take turns, because all grow alike, and each snapshot takes a core. The longest log goes first.
fn next_to_snapshot(cores: &[Arc<GroupCore>], rules: &SnapshotRules) -> Option<GroupId> {
    if cores.iter().any(|core| core.snapshots.is_busy()) {
        return None;
    }
    let due = cores.iter().filter(|core| core.replica.growth().needs_snapshot(rules, core.snapshots.newest_bytes()));
    due.max_by_key(|core| core.replica.growth().entries).map(|core| core.id)
}

/// Maintains one group. Requests a snapshot if it is due. Then purges the log up to the older of the two kept
/// snapshots, except for what the receiver of a snapshot still needs.
async fn tend(core: &Arc<GroupCore>, is_snapshot_due: bool) -> Result<(), String> {
    let metrics = core.metrics();
    if let Err(fatal) = &metrics.running_state {
        // This task ends before an orderly shutdown begins, so this error is not part of one. A half-dead node would
        // keep its connections and answer nothing.
        fail_stop("running a Raft group", fatal);
    }
    let applied = metrics.last_applied.map(|id| id.index);
    if is_snapshot_due {
        core.raft.trigger().snapshot().await.map_err(|e| e.to_string())?;
    }
    if is_broken("purge-beyond-snapshot")
        && let Some(upto) = applied
    {
        core.raft.trigger().purge_log(upto).await.map_err(|e| e.to_string())?;
    }
    let snapshots = core.snapshots.clone();
    let purgeable = blocking::run(move || snapshots.purgeable_index())
        .await
        .map_err(|e| e.to_string())?
        .map_err(|e| e.to_string())?;
    let acknowledged: BTreeMap<NodeId, u64> =
        metrics.replication.iter().flatten().map(|(node, last)| (*node, last.map_or(0, |last| last.index))).collect();
    if let Some(upto) = purgeable.map(|index| core.snapshots.limit_purge(index, &acknowledged))
        && metrics.purged.map(|id| id.index) < Some(upto)
    {
        core.raft.trigger().purge_log(upto).await.map_err(|e| e.to_string())?;
    }
    Ok(())
}
