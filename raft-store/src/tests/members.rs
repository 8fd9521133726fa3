use clicktally_proto::command::{Command, Outcome};
use clicktally_proto::identity::shard_key::GroupId;
use clicktally_state::voters::VoterChange;

use super::world::World;
use crate::group::MemberError;
use crate::peers::transport::PeerCall;
use crate::store_config::SnapshotRules;
use crate::{MemberChange, OpenError};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_wiped_voter_is_refused_until_it_is_removed_and_added_back() {
    let mut world = World::start(1, SnapshotRules::default()).await;
    world.configure(1).await;
    world.set_campaigns(1, 0, 0..10).await;
    let leader = world.leader(0).await;
    let wiped = world.running().into_iter().find(|node| *node != leader).unwrap();
    // As every real node does. Otherwise only this leader would remember it, and a busy machine may elect another.
    world.register(wiped).await;
    world.assert_equal_states(0).await;
    world.stop(wiped).await;
    world.wipe(wiped);
    // During an election, the others cannot know whether it was removed since.
    let refusal = world.open(wiped).await.err();
    assert!(
        matches!(refusal, Some(OpenError::Wiped { group: 0, .. } | OpenError::InDoubt { group: 0 })),
        "{refusal:?}"
    );
    world.wipe(wiped);

    world.group(leader, 0).remove_member(wiped).await.unwrap();
    let address = world.reserve_address(wiped);
    world.run(wiped).await;
    world.group(leader, 0).add_member(wiped, &address).await.unwrap();
    world.assert_equal_states(0).await;
    let group = world.group(leader, 0);
    group.change_voters(VoterChange::Promote(wiped), group.members_known()).await.unwrap();
    assert_eq!(group.status().voters.len(), 3);
    assert_eq!(world.group(wiped, 0).read(|state| state.campaigns().len()), 10);
    world.stop_all().await;
}

/// A refusal would tell the caller to give up, although the change is possible a moment later.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_that_has_committed_nothing_yet_asks_to_try_a_change_of_voters_again() {
    let mut world = World::start(1, SnapshotRules::default()).await;
    world.configure(1).await;
    world.assert_equal_states(0).await;
    let links = world.links.clone();
    let dead = world.leader(0).await;
    let gate = links.entry_gate.write().await;
    world.stop(dead).await;
    let mut reason = String::new();
    // Until a majority has answered its first heartbeat, a new leader says that it does not lead.
    for _ in 0..1_000 {
        let group = world.group(world.leader(0).await, 0);
        match group.change_voters(VoterChange::Demote(dead), group.members_known()).await {
            Err(MemberError::Retry(why)) => reason = why,
            other => panic!("{other:?}"),
        }
        if reason.contains("must first commit") {
            break;
        }
        tokio::time::sleep(std::time::Duration::from_millis(20)).await;
    }
    assert!(reason.contains("must first commit"), "{reason}");
    drop(gate);
    world.stop_all().await;
}

/// The node registered itself while it was being removed. It comes back with an empty disk, and dies before it has
/// entries.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_registration_from_before_its_return_does_not_keep_a_node_out() {
    let mut world = World::start(1, SnapshotRules::default()).await;
    world.configure(1).await;
    let leader = world.leader(0).await;
    let returning = world.running().into_iter().find(|node| *node != leader).unwrap();
    world.stop(returning).await;
    let group = world.group(leader, 0).clone();
    group.remove_member(returning).await.unwrap();
    let address = world.reserve_address(returning);
    world.register(returning).await;
    world.wipe(returning);
    let adding = tokio::spawn(async move { group.add_member(returning, &address).await });
    world.status_when(leader, 0, |status| status.learners.contains_key(&returning)).await;
    world.run(returning).await;
    adding.await.unwrap().unwrap();
    world.assert_equal_states(0).await;
    world.stop_all().await;
}

/// With one of the others it could elect a leader that lacks what it acknowledged before.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_wiped_voter_is_refused_also_while_there_is_no_leader() {
    let mut world = World::start(1, SnapshotRules::default()).await;
    world.configure(1).await;
    let leader = world.leader(0).await;
    let wiped = world.running().into_iter().find(|node| *node != leader).unwrap();
    world.register(wiped).await;
    world.assert_equal_states(0).await;
    world.stop(wiped).await;
    world.wipe(wiped);
    world.stop(leader).await;
    let opened = world.open(wiped).await;
    assert!(matches!(opened, Err(OpenError::InDoubt { group: 0 })), "{:?}", opened.err());
    world.stop_all().await;
}

/// Node 1 was down while node 4 took the vote of node 3, and does not know it. Node 3 comes back with an empty disk.
/// Nodes 1 and 3 were a majority once.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_comes_back_empty_does_not_elect_who_lacks_committed_entries() {
    let mut world = World::start(1, SnapshotRules::default()).await;
    world.configure(1).await;
    let address = world.reserve_address(4);
    world.run(4).await;
    world.group(1, 0).add_member(4, &address).await.unwrap();
    for node in [1, 2, 3, 4] {
        world.register(node).await;
    }
    // An operator's command removes it from the roster first.
    assert_eq!(world.propose(2, 0, &Command::RemoveNode(3)).await, Outcome::Done);
    world.assert_equal_states(0).await;
    world.stop(1).await;
    world.set_campaigns(2, 0, 0..5).await;
    world.group(2, 0).remove_member(3).await.unwrap();
    world.stop(3).await;
    world.wipe(3);
    world.run(3).await;
    for node in [2, 4] {
        world.stop(node).await;
    }

    world.run(1).await;
    let several = world.links.votes_asked() + 8;
    let status =
        world.status_when(1, 0, |status| status.role == "leader" || world.links.votes_asked() >= several).await;
    assert_ne!(status.role, "leader", "node 1 leads without the entries that were committed while it was down");
    world.stop(3).await;
    for node in [2, 4] {
        world.run(node).await;
    }
    world.assert_equal_states(0).await;
    assert_eq!(world.group(1, 0).read(|state| state.campaigns().len()), 5);
    world.stop_all().await;
}

/// A member that missed the removal takes it for a voter, and with its answer would have a majority.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_removed_founder_that_starts_alone_and_empty_takes_no_part_until_it_has_heard_the_others() {
    let mut world = World::start(1, SnapshotRules::default()).await;
    world.configure(1).await;
    world.set_campaigns(1, 0, 0..3).await;
    world.stop(3).await;
    let address = world.group(1, 0).status().voters[&3].clone();
    while world.group(world.leader(0).await, 0).remove_member(3).await.is_err() {}
    world.assert_equal_states(0).await;
    world.stop_all().await;
    world.wipe(3);

    let alone = world.open_to_peers(3).await;
    for call in [PeerCall::Append, PeerCall::Vote, PeerCall::Snapshot] {
        let refusal = alone.peer_service().answer(3, GroupId(0), call, &[]).await.unwrap_err();
        assert!(refusal.to_string().contains("most founders"), "{refusal}");
    }
    world.keep(3, alone);
    assert_eq!(world.group(3, 0).status().last_log, None, "it has founded nothing");

    for node in [1, 2] {
        world.run(node).await;
    }
    while world.group(world.leader(0).await, 0).add_member(3, &address).await.is_err() {}
    world.assert_equal_states(0).await;
    assert_eq!(world.group(3, 0).read(|state| state.campaigns().len()), 3);
    world.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_delayed_change_of_members_is_refused_once_they_have_changed() {
    let mut world = World::start(1, SnapshotRules::default()).await;
    // Commits the first members, too.
    world.configure(1).await;
    let leader = world.leader(0).await;
    let moved = world.running().into_iter().find(|node| *node != leader).unwrap();
    let group = world.group(leader, 0);
    let (address, before) = (group.status().voters[&moved].clone(), group.members_seen().await.unwrap());
    group.change_members_if(MemberChange::Remove { node: moved }, before).await.unwrap();
    let between = group.members_seen().await.unwrap();
    group.add_member(moved, &address).await.unwrap();
    for (change, seen) in [
        (MemberChange::Remove { node: moved }, before),
        (MemberChange::Remove { node: moved }, between),
        (MemberChange::Add { node: 4, address }, between),
    ] {
        let late = group.change_members_if(change, seen).await;
        assert!(matches!(&late, Err(MemberError::Retry(why)) if why.contains("have changed")), "{late:?}");
    }
    let status = group.status();
    assert_eq!((status.voters.len(), status.learners.len()), (2, 1));
    world.assert_equal_states(0).await;
    world.stop_all().await;
}

/// It still leads until another node does, and openraft has an assert against a change of members by such a leader.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_that_was_removed_changes_no_more_members() {
    let mut world = World::start(1, SnapshotRules::default()).await;
    world.configure(1).await;
    let leader = world.leader(0).await;
    let group = world.group(leader, 0).clone();
    group.remove_member(leader).await.unwrap();
    let late = group.change_voters(VoterChange::Finish, group.members_known()).await;
    assert!(matches!(late, Err(MemberError::Retry(_))), "{late:?}");
    world.stop(leader).await;
    world.assert_equal_states(0).await;
    world.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_voter_whose_disk_forgot_what_it_acknowledged_is_refused() {
    let mut world = World::start(1, SnapshotRules::default()).await;
    world.configure(1).await;
    world.set_campaigns(1, 0, 0..5).await;
    let leader = world.leader(0).await;
    let restored = world.running().into_iter().find(|node| *node != leader).unwrap();
    world.stop(restored).await;
    world.back_up(restored);
    world.run(restored).await;
    world.set_campaigns(leader, 0, 5..10).await;
    world.status_when(leader, 0, |status| status.acknowledged[&restored] == status.last_log).await;
    world.stop(restored).await;
    world.restore(restored);
    let opened = world.open(restored).await;
    assert!(matches!(opened, Err(OpenError::LogLost { group: 0, .. })), "{:?}", opened.err());

    // The others are enough to elect a leader with this node, and know nothing of what it acknowledged.
    world.stop(leader).await;
    let opened = world.open(restored).await;
    assert!(matches!(opened, Err(OpenError::LogLost { group: 0, .. })), "{:?}", opened.err());
    world.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leadership_goes_to_voters_only_and_a_folder_to_its_own_node() {
    let mut world = World::start(1, SnapshotRules::default()).await;
    let leader = world.leader(0).await;
    let refused = world.group(leader, 0).transfer_leader(9).await;
    assert!(matches!(refused, Err(MemberError::Reject(_))), "{refused:?}");

    world.stop(3).await;
    std::fs::rename(world.node_folder(3), world.node_folder(4)).unwrap();
    world.reserve_address(4);
    assert!(matches!(world.open(4).await, Err(OpenError::ForeignFolder { found_node: 3, .. })));
    world.stop_all().await;
}
