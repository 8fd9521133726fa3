use std::path::PathBuf;
use std::time::Duration;

use clicktally_proto::identity::ids::NodeId;

use super::world::World;
use crate::OpenError;
use crate::peers::transport::PeerCall;
use crate::store_config::SnapshotRules;

/// Snapshots so often that a few dozen proposals leave two of them and a purged log.
fn often() -> SnapshotRules {
    SnapshotRules { every_entries: 10, check_interval: Duration::from_millis(50), ..SnapshotRules::default() }
}

pub(crate) fn snapshot_files(world: &World, node: NodeId) -> Vec<PathBuf> {
    let folder = world.node_folder(node).join("group-0");
    let mut files: Vec<PathBuf> = std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()).collect();
    files.retain(|path| path.extension().is_some_and(|extension| extension == "clicktally"));
    files.sort();
    files
}

/// The last entry of the newest snapshot. The status of a group shows it a moment later.
fn newest_on_disk(world: &World, node: NodeId) -> Option<u64> {
    let file = snapshot_files(world, node).pop()?;
    file.file_name()?.to_str()?.split('-').nth(1)?.parse().ok()
}

/// Proposes until a node has purged more. A node that received all entries at once has built only one snapshot of
/// them. It purges after the second.
async fn until_purged(world: &World, node: NodeId, more_than: Option<u64>) {
    while world.group(node, 0).status().purged <= more_than {
        world.set_campaigns(1, 0, 0..1).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_member_behind_the_purged_log_gets_a_snapshot_and_the_log_after_it_and_equals() {
    let mut world = World::start(1, often()).await;
    world.configure(1).await;
    world.set_campaigns(1, 0, 0..60).await;
    let leader = world.leader(0).await;
    until_purged(&world, leader, Some(5)).await;

    let address = world.reserve_address(4);
    world.run(4).await;
    assert!(!world.group(4, 0).take_catch_up());
    let gate = world.links.snapshot_gate.write().await;
    let pieces_before = world.links.pieces_sent();
    let slow_transfer = async {
        let begun = world.status_when(leader, 0, |_| world.links.pieces_sent() > pieces_before).await;
        let sent_at_most = newest_on_disk(&world, leader);
        // Without the transfer, the second of these snapshots would purge the entries that the new member needs.
        for _ in 0..3 {
            let before = world.group(leader, 0).status().snapshot;
            while world.group(leader, 0).status().snapshot == before {
                world.set_campaigns(1, 0, 0..1).await;
            }
        }
        let status = world.group(leader, 0).status();
        let has_led = begun.leader == Some(leader) && (status.leader, status.term) == (begun.leader, begun.term);
        assert!(!has_led || status.purged <= sent_at_most, "{status:?} while it sends {sent_at_most:?}");
        drop(gate);
    };
    let (added, ()) = tokio::join!(world.group(2, 0).add_member(4, &address), slow_transfer);
    added.unwrap();
    world.assert_equal_states(0).await;
    let status = world.status_when(4, 0, |status| status.learners.contains_key(&4)).await;
    assert!(status.snapshot.is_some(), "the new member needs a snapshot, because the log is purged: {status:?}");
    assert_eq!(world.group(4, 0).read(|state| state.campaigns().len()), 60);
    world.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_damaged_newest_snapshot_is_ignored_and_the_log_makes_up_for_it() {
    let mut world = World::start(1, often()).await;
    world.configure(1).await;
    world.set_campaigns(1, 0, 0..60).await;
    until_purged(&world, 3, Some(5)).await;
    let bytes = world.assert_equal_states(0).await;
    world.stop(3).await;

    let newest = snapshot_files(&world, 3).pop().unwrap();
    let whole = std::fs::read(&newest).unwrap();
    std::fs::write(&newest, &whole[..whole.len() / 2]).unwrap();
    world.run(3).await;
    assert!(world.assert_equal_states(0).await == bytes);
    assert!(newest.with_extension("damaged").exists());
    world.stop_all().await;
}

/// Damages every snapshot file of a node.
fn ruin_snapshots(world: &World, node: NodeId) {
    for file in snapshot_files(world, node) {
        let mut bytes = std::fs::read(&file).unwrap();
        let middle = bytes.len() / 2;
        bytes[middle] ^= 1;
        std::fs::write(file, bytes).unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replica_that_lost_every_snapshot_gets_one_from_a_peer_and_keeps_its_vote() {
    let mut world = World::start(1, often()).await;
    world.configure(1).await;
    world.set_campaigns(1, 0, 0..60).await;
    until_purged(&world, 3, Some(5)).await;
    let purged = world.group(3, 0).status().purged;
    world.assert_equal_states(0).await;
    world.stop(3).await;
    ruin_snapshots(&world, 3);

    world.run(3).await;
    assert_eq!(snapshot_files(&world, 3).len(), 1, "only the snapshot from a peer is left");
    world.status_when(3, 0, |status| status.snapshot >= purged && status.voters.contains_key(&3)).await;
    world.set_campaigns(3, 0, 60..70).await;
    world.assert_equal_states(0).await;

    // The repaired node counts for the majority again, so another node may stop.
    world.stop(1).await;
    world.set_campaigns(2, 0, 70..80).await;
    world.assert_equal_states(0).await;
    assert_eq!(world.group(3, 0).read(|state| state.campaigns().len()), 80);
    world.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replica_that_lost_every_snapshot_and_was_overtaken_gets_one_from_a_peer() {
    let mut world = World::start(1, often()).await;
    world.configure(1).await;
    world.set_campaigns(1, 0, 0..60).await;
    until_purged(&world, 3, Some(5)).await;
    world.stop(3).await;
    ruin_snapshots(&world, 3);
    // The other nodes purge the entries that would continue its log.
    let last = world.group(1, 0).status().last_log;
    world.set_campaigns(1, 0, 60..120).await;
    for node in [1, 2] {
        until_purged(&world, node, last).await;
    }
    world.run(3).await;
    world.assert_equal_states(0).await;
    assert_eq!(world.group(3, 0).read(|state| state.campaigns().len()), 120);
    world.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replica_that_lost_every_snapshot_refuses_to_start_alone() {
    let mut world = World::start(1, often()).await;
    world.configure(1).await;
    world.set_campaigns(1, 0, 0..60).await;
    until_purged(&world, 3, Some(5)).await;
    world.stop_all().await;
    ruin_snapshots(&world, 3);
    assert!(matches!(world.open(3).await, Err(OpenError::SnapshotLost { group: 0, .. })));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restarted_replica_counts_the_replayed_log_as_growth() {
    let mut world = World::start(2, SnapshotRules::default()).await;
    world.configure(1).await;
    for group in 0..2 {
        world.set_campaigns(1, group, 0..5).await;
        world.assert_equal_states(group).await;
    }
    world.stop_all().await;
    // The campaigns have more than 100 bytes. The entries that an election adds have none.
    world.snapshots = SnapshotRules { every_entries: 1_000_000, every_bytes: 100, ..often() };
    world.run(1).await;
    world.status_when(1, 0, |status| status.applied > Some(0)).await;
    assert!(world.group(1, 0).take_catch_up(), "it has applied entries, and no majority has proven it fresh");
    for node in 2..=3 {
        world.run(node).await;
    }
    for group in 0..2 {
        world.status_when(1, group, |status| status.snapshot.is_some()).await;
    }
    world.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_whose_snapshots_rot_sends_a_whole_one_and_nothing_damaged_is_applied() {
    let mut world = World::start(1, SnapshotRules { every_entries: 40, ..often() }).await;
    world.configure(1).await;
    world.set_campaigns(1, 0, 0..60).await;
    for node in 1..=3 {
        until_purged(&world, node, Some(5)).await;
    }
    // The leader has just built a snapshot. So it builds no other, undamaged one before the new member needs it.
    let leader = world.leader(0).await;
    let snapshot_before = world.group(leader, 0).status().snapshot;
    while world.group(leader, 0).status().snapshot == snapshot_before {
        world.set_campaigns(1, 0, 0..1).await;
    }
    world.assert_equal_states(0).await;
    // Damage the snapshots of every node, because any of them may be or become the leader.
    for node in 1..=3 {
        ruin_snapshots(&world, node);
    }
    let address = world.reserve_address(4);
    world.run(4).await;
    world.group(2, 0).add_member(4, &address).await.unwrap();
    world.assert_equal_states(0).await;
    assert_eq!(world.group(4, 0).read(|state| state.campaigns().len()), 60);
    let damaged = |node| {
        let folder = world.node_folder(node).join("group-0");
        let files = std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
        files.filter(|path| path.extension().is_some_and(|extension| extension == "damaged")).count()
    };
    assert!((1..=3).map(damaged).sum::<usize>() >= 1, "no leader detected the damage");
    assert_eq!(damaged(4), 0);
    world.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_piece_that_changes_on_its_way_is_refused_and_the_transfer_begins_again() {
    let mut world = World::start(1, often()).await;
    world.configure(1).await;
    world.set_campaigns(1, 0, 0..60).await;
    for node in 1..=3 {
        until_purged(&world, node, Some(5)).await;
    }
    world.links.damage_next(PeerCall::Snapshot);
    let address = world.reserve_address(4);
    world.run(4).await;
    world.group(2, 0).add_member(4, &address).await.unwrap();
    world.assert_equal_states(0).await;
    assert_eq!(world.links.damaged(), 1, "no piece was damaged");
    world.stop_all().await;
}
