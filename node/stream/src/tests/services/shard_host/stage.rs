//! One node with a real Raft log, and the shards that it hosts on a real Kafka.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use clicktally_embedded::Kafka;
use clicktally_kafka::{FetchBy, KafkaConnection, KafkaLog, KafkaLogSettings};
use clicktally_proto::click_log::ClickLog;
use clicktally_proto::clock::SystemClock;
use clicktally_proto::command::{AssignShard, COMMAND_LEVEL, Command, GroupSettings, NodeRecord, Outcome};
use clicktally_proto::event_time::EventTimeRules;
use clicktally_proto::identity::shard_key::{GroupId, Partitioner, ShardId};
use clicktally_raft_store::disk_storage::DiskStorage;
use clicktally_raft_store::group::Group;
use clicktally_raft_store::peers::transport::HttpTransport;
use clicktally_raft_store::store::RaftStore;
use clicktally_raft_store::store_config::{RaftTiming, SnapshotRules, StoreConfig};
use clicktally_runtime::actor_threads::ActorThreads;
use clicktally_runtime::halts::Halts;
use clicktally_state::group_state::GroupState;
use tokio::net::TcpListener;
use tokio::sync::watch;

use crate::log_clock::LogClock;
use crate::shard::{ShardHost, ShardHostConfig};

/// Nothing here takes a second on an idle machine; the limit is for one that is busy.
pub(super) const PATIENCE: Duration = Duration::from_secs(300);
pub(super) const NODE: u64 = 1;

pub(super) fn halts() -> Arc<Halts> {
    Arc::new(Halts::new(Arc::new(SystemClock)))
}

/// Is asked for as long as the test's runtime lives.
pub(super) fn log_clock(log: Arc<dyn ClickLog>) -> Arc<LogClock> {
    let clock = Arc::new(LogClock::new(Arc::new(SystemClock)));
    let kept = Arc::clone(&clock);
    tokio::spawn(async move {
        let never = watch::Sender::new(false);
        kept.keep(log, halts(), never.subscribe()).await;
    });
    clock
}

pub(super) async fn one_node(folder: &Path) -> RaftStore {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let config = StoreConfig {
        cluster: "test".to_owned(),
        node: NODE,
        groups: 1,
        founders: BTreeMap::from([(NODE, listener.local_addr().unwrap().to_string())]),
        timing: RaftTiming::default(),
        snapshots: SnapshotRules::default(),
        heartbeat_gap_max: Duration::from_secs(1),
        command_level: COMMAND_LEVEL,
    };
    let transport = Arc::new(HttpTransport::new("test").unwrap());
    let storage = Arc::new(DiskStorage::new(folder));
    let store = RaftStore::open(config, storage, transport, Arc::new(SystemClock)).await.unwrap();
    store.serve(listener);
    store
}

pub(super) async fn propose(group: &Group, command: Command) -> Outcome {
    let decided = async {
        loop {
            if let Ok(outcome) = group.propose(&command).await {
                return outcome;
            }
        }
    };
    tokio::time::timeout(PATIENCE, decided).await.unwrap()
}

/// Gives every shard to the node, under a new epoch.
pub(super) async fn assign_all(group: &Group) {
    for shard in ShardId::of_group(GroupId(0)) {
        let expected_epoch = group.read(|state| state.shard(shard).unwrap().epoch);
        let outcome =
            propose(group, Command::AssignShard(AssignShard { shard, owner: Some(NODE), expected_epoch })).await;
        assert!(matches!(outcome, Outcome::Assigned { .. }), "{outcome:?}");
    }
}

pub(super) async fn until(group: &Group, wanted: impl Fn(&GroupState) -> bool) {
    let mut applied = group.applied();
    let seen = async {
        while !group.read(&wanted) {
            applied.changed().await.unwrap();
        }
    };
    if tokio::time::timeout(PATIENCE, seen).await.is_err() {
        panic!("still {:?}", group.read(|state| state.shards().clone()));
    }
}

/// The clients of one life of a node.
pub(super) fn connect(kafka: &Kafka) -> Arc<KafkaLog> {
    let connection = KafkaConnection::plaintext(kafka.bootstrap());
    let fetch = FetchBy::default();
    let settings = KafkaLogSettings { connection, partitioner: Partitioner::new(1), replication: None, fetch };
    Arc::new(KafkaLog::connect(settings).unwrap())
}

/// The group of a node that has joined it as a real one does, and owns no shard yet.
pub(super) async fn joined_group(store: &RaftStore) -> Arc<Group> {
    let group = Arc::new(store.group(GroupId(0)).unwrap().clone());
    propose(&group, Command::Configure(GroupSettings::new(1, EventTimeRules::default()))).await;
    let record = NodeRecord { node: NODE, http_address: "-".into(), peer_address: "-".into(), can_aggregate: true };
    propose(&group, Command::RegisterNode(record)).await;
    propose(&group, Command::AnnounceLevel { node: NODE, level: COMMAND_LEVEL }).await;
    group
}

/// The group of a node that owns all shards.
pub(super) async fn owned_group(store: &RaftStore) -> Arc<Group> {
    let group = joined_group(store).await;
    assign_all(&group).await;
    group
}

pub(super) fn start_host(
    group: &Arc<Group>,
    log: Arc<dyn ClickLog>,
    halts: &Arc<Halts>,
    checkpoint_interval: Duration,
) -> ShardHost {
    let (config, threads) = (ShardHostConfig { checkpoint_interval }, ActorThreads::start("shards", 2).unwrap());
    let (log_clock, halts) = (log_clock(Arc::clone(&log)), Arc::clone(halts));
    ShardHost::start(config, vec![Arc::clone(group)], log, Arc::new(SystemClock), log_clock, threads, halts)
}

pub(super) const OFTEN: Duration = Duration::from_millis(50);
