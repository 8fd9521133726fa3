//! Shards on real Kafka and a real Raft log: each click counts once, however often the shards change their owner.

mod clicks;
mod damaged_log;
mod large_checkpoints;
mod stage;

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use clicks::{Clicks, counted, one_click_each, raw, total};
use clicktally_embedded::{Kafka, KafkaOptions};
use clicktally_kafka::{KafkaConnection, KafkaLog};
use clicktally_ports::HaltedParts;
use clicktally_proto::checkpoint::{Checkpoint, Epoch, OutcomeCounts};
use clicktally_proto::click::encode::encode_record;
use clicktally_proto::click::record::Click;
use clicktally_proto::click_log::{ClickLog, QUARANTINE, RAW_CLICKS};
use clicktally_proto::clock::{Clock, SystemClock};
use clicktally_proto::command::{Command, Decision, GroupSettings, NodeRecord, Outcome, Rejection, SkipOffsets};
use clicktally_proto::counts::cell_block::CellBlock;
use clicktally_proto::counts::window_count::WindowState;
use clicktally_proto::event_time::EventTimeRules;
use clicktally_proto::identity::ids::SnowflakeMinter;
use clicktally_proto::identity::shard_key::{GroupId, Partitioner, ShardId};
use clicktally_raft_store::group::Group;
use clicktally_state::group_state::GroupState;
use clicktally_state::limits::CELL_BYTES;
use damaged_log::DamagedLog;
use rdkafka::admin::AdminOptions;
use rdkafka::consumer::Consumer;
use stage::{
    NODE, OFTEN, PATIENCE, assign_all, connect, halts, joined_group, one_node, owned_group, propose, start_host, until,
};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_click_counts_once_through_restarts_and_changes_of_owner() {
    let dir = tempfile::tempdir().unwrap();
    let kafka = Kafka::start(KafkaOptions::for_tests(dir.path().join("kafka"))).await.unwrap();
    let log = connect(&kafka);
    log.ensure_topics().await.unwrap();
    let store = one_node(&dir.path().join("raft")).await;
    let group = joined_group(&store).await;
    let start = || start_host(&group, Arc::clone(&log) as _, &halts(), OFTEN);
    let mut clicks = Clicks::new();

    // A host that is there before its shards are.
    let host = start();
    assign_all(&group).await;
    log.publish(clicks.more(3_000)).await.unwrap();
    until(&group, |state| total(state, |o| o.read) >= clicks.read).await;
    assert_eq!(group.read(counted), clicks.sums);

    // Restart the same owner in the middle of a backlog: the seen ids come back from replicated state.
    log.publish(clicks.more(3_000)).await.unwrap();
    host.stop().await;
    log.publish(clicks.more(3_000)).await.unwrap();
    let host = start();
    until(&group, |state| total(state, |o| o.read) >= clicks.read).await;
    assert_eq!(group.read(counted), clicks.sums);

    // New epochs while clicks come in.
    for _ in 0..3 {
        log.publish(clicks.more(1_000)).await.unwrap();
        assign_all(&group).await;
    }
    until(&group, |state| total(state, |o| o.read) >= clicks.read).await;
    assert_eq!(group.read(counted), clicks.sums);

    // An unreadable record is set aside and counted. A click in a foreign partition is sent to its own.
    let stray =
        Click { click_id: 77, campaign_id: 1, ad_id: 1, event_time_ms: SystemClock.now_ms(), ..Click::default() };
    let home = Partitioner::new(1).shard(stray.campaign_id, stray.id());
    let elsewhere = ShardId::new(GroupId(0), (home.salt() + 1) % 16);
    let strange = vec![raw(elsewhere, encode_record(std::slice::from_ref(&stray))), raw(home, b"\xff\xff".to_vec())];
    log.publish(strange).await.unwrap();
    // Read where it lay, read at home, and the garbage.
    until(&group, |state| total(state, |o| o.read) >= clicks.read + 3).await;
    let outcomes = |of: fn(&OutcomeCounts) -> u64| group.read(|state| total(state, of));
    assert_eq!(outcomes(|o| o.misrouted), 1);
    assert_eq!(outcomes(|o| o.quarantined), 1);
    assert_eq!(outcomes(|o| o.late + o.invalid), 0);
    assert_eq!(outcomes(|o| o.counted), clicks.distinct.len() as u64 + 1);
    let consumer = KafkaConnection::plaintext(kafka.bootstrap()).metadata_reader().unwrap();
    assert_eq!(consumer.fetch_watermarks(QUARANTINE, 0, PATIENCE).unwrap(), (0, 1));

    // With nothing to read, every shard is proven empty and the group's watermark follows the clock.
    let now_ms = SystemClock.now_ms();
    until(&group, |state| state.complete_to_ms() >= now_ms && state.watermark_ms() + 5_000 >= now_ms).await;
    host.stop().await;

    // An idle interval takes one entry. A stalled machine may split one, so four such intervals in a row are awaited.
    let interval = Duration::from_millis(500);
    let host = start_host(&group, Arc::clone(&log) as _, &halts(), interval);
    let whole_intervals = async {
        let (mut applied, mut previous, mut in_a_row) = (group.applied(), (0, 0), 0);
        while in_a_row < 4 {
            applied.changed().await.unwrap();
            let (index, complete_to_ms) = group.read_at(|state, index| (index, state.complete_to_ms()));
            let is_whole = index == previous.0 + 1 && Duration::from_millis(complete_to_ms - previous.1) > interval / 2;
            (previous, in_a_row) = ((index, complete_to_ms), if is_whole { in_a_row + 1 } else { 0 });
        }
    };
    tokio::time::timeout(PATIENCE, whole_intervals).await.unwrap();
    host.stop().await;
    store.shutdown().await;
}

#[tokio::test]
async fn the_checkpoints_of_all_shards_of_a_node_take_one_entry() {
    let folder = tempfile::tempdir().unwrap();
    let store = one_node(folder.path()).await;
    let group = owned_group(&store).await;
    let before = *group.applied().borrow();
    let idle = |shard: ShardId| Checkpoint {
        shard,
        epoch: Epoch(1 + u64::from(shard.0 == 3)),
        from: 0,
        to: 0,
        watermark_ms: 0,
        complete_to_ms: 5,
        outcomes: OutcomeCounts::default(),
        cells: CellBlock::default(),
        seen: Vec::new(),
    };
    let commit = async |shard| group.propose_checkpoint(Arc::new(idle(shard).into()), true).await.unwrap();
    let outcomes = futures::future::join_all(ShardId::of_group(GroupId(0)).map(commit)).await;
    let refused = Vec::from_iter(outcomes.into_iter().enumerate().filter(|(_, outcome)| *outcome != Outcome::Done));
    assert_eq!(refused, [(3, Outcome::Fenced { current: Epoch(1) })]);
    assert_eq!(*group.applied().borrow(), before + 1);
    assert_eq!(commit(ShardId(0)).await, Outcome::Done, "a shard does not wait for ever for the others");
    store.shutdown().await;
}

/// Counts the refused checkpoints of this process.
fn refused_checkpoints() -> f64 {
    let families = prometheus::gather();
    let family = families.iter().find(|family| family.name() == "clicktally_checkpoint_failures_total");
    family.map_or(0.0, |family| family.get_metric()[0].get_counter().get_value())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_group_without_room_holds_its_shards_back_until_windows_leave_and_every_click_counts() {
    const ADS: u64 = 2_000;
    let dir = tempfile::tempdir().unwrap();
    let kafka = Kafka::start(KafkaOptions::for_tests(dir.path().join("kafka"))).await.unwrap();
    let log = connect(&kafka);
    log.ensure_topics().await.unwrap();
    let store = one_node(&dir.path().join("raft")).await;
    let group = Arc::new(store.group(GroupId(0)).unwrap().clone());
    let event_time = EventTimeRules { allowed_lateness_ms: 0, ..EventTimeRules::default() };
    // Room for the first minute and a quarter of the second.
    let state_bytes_max = ADS * CELL_BYTES * 5 / 4;
    propose(&group, Command::Configure(GroupSettings { groups: 1, event_time, state_bytes_max })).await;
    let record = NodeRecord { node: NODE, http_address: "-".into(), peer_address: "-".into(), can_aggregate: true };
    propose(&group, Command::RegisterNode(record)).await;
    let mut minter = SnowflakeMinter::new(1);
    let now_ms = SystemClock.now_ms();
    // In the partitions before anybody reads them, so that none of it is late.
    log.publish(one_click_each(&mut minter, 1..ADS + 1, now_ms - 300_000)).await.unwrap();
    assign_all(&group).await;
    let host = start_host(&group, Arc::clone(&log) as _, &halts(), OFTEN);
    let is_final = |state: &GroupState| state.windows().values().all(|window| window.state() == WindowState::Final);
    until(&group, |state| total(state, |o| o.counted) == ADS && is_final(state)).await;

    // Final, but published nowhere: nothing leaves.
    let refused_before = refused_checkpoints();
    log.publish(one_click_each(&mut minter, ADS + 1..2 * ADS + 1, SystemClock.now_ms())).await.unwrap();
    let refused = async {
        // A proposal is tried again within a second; each try is an entry of the log.
        let mut applied = group.applied();
        while refused_checkpoints() < refused_before + 3.0 {
            applied.changed().await.unwrap();
        }
    };
    tokio::time::timeout(PATIENCE, refused).await.unwrap();
    let (held, counted_then) = group.read(|state| (state.held(), total(state, |o| o.counted)));
    assert!(held.bytes() <= state_bytes_max + state_bytes_max / 8, "{held:?}");
    assert!((ADS..2 * ADS).contains(&counted_then), "{counted_then}");

    let published_revision = group.read(|state| state.newest_revision());
    propose(&group, Command::SinkProgress { published_revision }).await;
    until(&group, |state| total(state, |o| o.read) == 2 * ADS).await;
    let outcomes = |of: fn(&OutcomeCounts) -> u64| group.read(|state| total(state, of));
    assert_eq!(outcomes(|o| o.counted), 2 * ADS);
    assert_eq!(outcomes(|o| o.late + o.duplicate + o.invalid + o.quarantined), 0);
    host.stop().await;
    store.shutdown().await;
}

async fn delete_raw_topic(kafka: &Kafka) {
    let admin = KafkaConnection::plaintext(kafka.bootstrap()).admin().unwrap();
    for deleted in admin.delete_topics(&[RAW_CLICKS], &AdminOptions::new()).await.unwrap() {
        deleted.unwrap();
    }
}

/// Waits until no shard of the log is counted on. Returns the reasons, one for each shard.
async fn all_halt(group: &Arc<Group>, log: Arc<KafkaLog>, counted: u64) -> Vec<String> {
    let halts = halts();
    let host = start_host(group, log, &halts, OFTEN);
    let all_halted = async {
        while HaltedParts::halted(halts.as_ref()).len() < 16 {
            tokio::time::sleep(Duration::from_millis(10)).await;
            assert_eq!(group.read(|state| total(state, |o| o.read)), counted, "other clicks are counted");
        }
    };
    tokio::time::timeout(PATIENCE, all_halted).await.expect("every shard halts");
    assert_eq!(group.read(|state| total(state, |o| o.read)), counted);
    let halted = HaltedParts::halted(halts.as_ref());
    host.stop().await;
    assert!(halted.iter().all(|part| part.part == "shard"), "{halted:?}");
    halted.into_iter().map(|part| part.reason).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restarted_shard_counts_nothing_of_a_topic_that_was_made_again() {
    let dir = tempfile::tempdir().unwrap();
    let kafka = Kafka::start(KafkaOptions::for_tests(dir.path().join("kafka"))).await.unwrap();
    let store = one_node(&dir.path().join("raft")).await;
    let group = owned_group(&store).await;
    let mut minter = SnowflakeMinter::new(1);

    let log = connect(&kafka);
    log.ensure_topics().await.unwrap();
    let counted_id = log.log_id().await.unwrap().expect("this broker gives ids");
    log.publish(one_click_each(&mut minter, 1..101, SystemClock.now_ms())).await.unwrap();
    let host = start_host(&group, Arc::clone(&log) as _, &halts(), OFTEN);
    until(&group, |state| total(state, |o| o.counted) == 100).await;
    assert_eq!(group.read(|state| state.log_id()), Some(counted_id));
    host.stop().await;
    drop(log);

    // More records in each partition than were counted, so that every committed offset lies within the new topic.
    delete_raw_topic(&kafka).await;
    let log = connect(&kafka);
    log.ensure_topics().await.unwrap();
    let found_id = log.log_id().await.unwrap().unwrap();
    log.publish(one_click_each(&mut minter, 1..401, SystemClock.now_ms())).await.unwrap();
    for reason in all_halt(&group, log, 100).await {
        assert!([counted_id, found_id].iter().all(|id| reason.contains(&id.to_string())), "{reason}");
    }
    store.shutdown().await;
}

fn copy_folder(from: &Path, to: &Path) {
    std::fs::create_dir(to).unwrap();
    for entry in std::fs::read_dir(from).unwrap() {
        let (entry, to) = (entry.as_ref().unwrap(), to.join(entry.as_ref().unwrap().file_name()));
        if entry.file_type().unwrap().is_dir() {
            copy_folder(&entry.path(), &to);
        } else {
            std::fs::copy(entry.path(), to).unwrap();
        }
    }
}

/// The topic keeps its id, and has other records under the same offsets.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restarted_shard_counts_nothing_of_a_log_that_was_set_back_to_an_earlier_copy() {
    let dir = tempfile::tempdir().unwrap();
    let [disk, copy] = ["kafka", "copy"].map(|name| dir.path().join(name));
    let mut kafka = Kafka::start(KafkaOptions::for_tests(&disk)).await.unwrap();
    let store = one_node(&dir.path().join("raft")).await;
    let group = owned_group(&store).await;
    let mut minter = SnowflakeMinter::new(1);
    connect(&kafka).ensure_topics().await.unwrap();
    kafka.stop().await.unwrap();
    copy_folder(&disk, &copy);

    kafka.restart().await.unwrap();
    let log = connect(&kafka);
    log.publish(one_click_each(&mut minter, 1..301, SystemClock.now_ms())).await.unwrap();
    // A restart on the same log changes nothing.
    for counted in [300, 301] {
        let host = start_host(&group, Arc::clone(&log) as _, &halts(), OFTEN);
        until(&group, |state| total(state, |o| o.counted) == counted).await;
        host.stop().await;
        log.publish(one_click_each(&mut minter, 1..2, SystemClock.now_ms())).await.unwrap();
    }
    drop(log);
    kafka.stop().await.unwrap();
    std::fs::remove_dir_all(&disk).unwrap();
    std::fs::rename(&copy, &disk).unwrap();

    kafka.restart().await.unwrap();
    let log = connect(&kafka);
    log.publish(one_click_each(&mut minter, 1..901, SystemClock.now_ms())).await.unwrap();
    for reason in all_halt(&group, log, 301).await {
        assert!(reason.contains("a later record has its place"), "{reason}");
    }
    store.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_shard_counts_what_lies_before_damage_and_goes_on_where_an_operator_says() {
    let dir = tempfile::tempdir().unwrap();
    let kafka = Kafka::start(KafkaOptions::for_tests(dir.path().join("kafka"))).await.unwrap();
    let whole = connect(&kafka);
    whole.ensure_topics().await.unwrap();
    let shard = ShardId(3);
    let mut clicks = one_click_each(&mut SnowflakeMinter::new(1), 1..641, SystemClock.now_ms());
    clicks.retain(|record| record.partition == Some(shard.partition()));
    assert!(clicks.len() > 20, "there are records behind the damage");
    let damaged = 10..20;
    let log: Arc<dyn ClickLog> = Arc::new(DamagedLog { log: Arc::clone(&whole), shard, damaged });

    let store = one_node(&dir.path().join("raft")).await;
    let group = owned_group(&store).await;
    let halts = halts();
    let start = |checkpoint_interval| start_host(&group, Arc::clone(&log), &halts, checkpoint_interval);
    let halted = async || {
        loop {
            match &HaltedParts::halted(halts.as_ref())[..] {
                [] => tokio::time::sleep(Duration::from_millis(10)).await,
                [part] => return part.clone(),
                parts => panic!("{parts:?}"),
            }
        }
    };
    let seat = || group.read(|state| state.shard(shard).map(|entry| (entry.epoch, entry.committed_offset)).unwrap());

    // After the first commit none is due for hours, so only the halt itself can commit what lies before the damage.
    whole.publish(clicks[..5].to_vec()).await.unwrap();
    let host = start(10 * PATIENCE);
    until(&group, |state| state.shard(shard).unwrap().committed_offset == 5).await;
    whole.publish(clicks[5..].to_vec()).await.unwrap();
    let part = tokio::time::timeout(PATIENCE, halted()).await.expect("the shard halts");
    assert!(part.number == Some(3) && part.reason.contains("clicktally cluster skip 3 OFFSET"), "{part:?}");
    assert_eq!(seat().1, 10, "what lies before the damage is counted");
    host.stop().await;

    let host = start(OFTEN);
    tokio::time::timeout(PATIENCE, halted()).await.expect("the shard halts again");
    let (expected_epoch, expected_offset) = seat();
    let decision = Decision { by: "eve".to_owned(), reason: "a damaged disk".to_owned(), at_ms: SystemClock.now_ms() };
    let skip = Command::SkipOffsets(SkipOffsets { shard, to: 20, expected_epoch, expected_offset, decision });
    assert_eq!(propose(&group, skip.clone()).await, Outcome::Done);
    until(&group, |state| total(state, |o| o.read) == clicks.len() as u64 - 10).await;
    assert_eq!(HaltedParts::halted(halts.as_ref()), []);
    assert!(matches!(propose(&group, skip).await, Outcome::Rejected(Rejection::EpochMoved(_))));
    host.stop().await;
    store.shutdown().await;
}
