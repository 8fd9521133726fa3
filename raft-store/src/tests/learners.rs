use clicktally_proto::command::{Command, Outcome};
use clicktally_proto::identity::cluster_id::ClusterId;
use clicktally_proto::identity::ids::NodeId;
use clicktally_state::voters::VoterChange;

use super::world::World;
use crate::OpenError;
use crate::group::{GroupStatus, MemberError};
use crate::store_config::SnapshotRules;

fn voters(status: &GroupStatus) -> Vec<NodeId> {
    status.voters.keys().copied().collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_learner_proposes_and_reads_and_takes_over_the_vote_of_a_removed_node() {
    let mut world = World::start(1, SnapshotRules::default()).await;
    world.configure(1).await;
    let address = world.reserve_address(4);
    world.run(4).await;
    world.group(1, 0).add_member(4, &address).await.unwrap();
    world.register(4).await;
    world.set_campaigns(4, 0, 0..5).await;
    world.assert_equal_states(0).await;
    assert!(world.group(4, 0).staleness().is_some());
    assert_eq!(voters(&world.group(4, 0).status()), [1, 2, 3]);
    let refused = world.group(4, 0).transfer_leader(4).await;
    assert!(matches!(refused, Err(MemberError::Reject(_))), "a learner cannot lead: {refused:?}");

    let leader = world.leader(0).await;
    let removed = [1, 2, 3].into_iter().find(|node| *node != leader).unwrap();
    world.group(4, 0).remove_member(removed).await.unwrap();
    let status = world.status_when(leader, 0, |status| !status.voters.contains_key(&removed)).await;
    assert!(status.voters.contains_key(&4) && status.voters.len() == 3 && status.learners.is_empty(), "{status:?}");
    world.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_voter_is_replaced_only_if_the_members_are_those_seen() {
    let mut world = World::start(1, SnapshotRules::default()).await;
    world.configure(1).await;
    let address = world.reserve_address(4);
    world.run(4).await;
    let leader = world.leader(0).await;
    let group = world.group(leader, 0);
    let before = group.members_known();
    group.add_member(4, &address).await.unwrap();
    let old = [1, 2, 3].into_iter().find(|node| *node != leader).unwrap();
    let change = VoterChange::Replace { old, new: 4 };
    let late = group.change_voters(change, before).await;
    assert!(matches!(&late, Err(MemberError::Retry(why)) if why.contains("have changed")), "{late:?}");
    group.change_voters(change, group.members_known()).await.unwrap();
    let status = world.status_when(old, 0, |status| status.role == "learner").await;
    assert!(status.voters.contains_key(&4) && status.voters.len() == 3, "{status:?}");
    world.set_campaigns(old, 0, 0..5).await;
    world.assert_equal_states(0).await;
    world.stop_all().await;
}

/// It may have voted before it became a learner. An election by voters that have not heard of its demotion would count
/// its vote.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_learner_whose_disk_was_emptied_is_refused_with_and_without_a_leader() {
    let mut world = World::start(1, SnapshotRules::default()).await;
    world.configure(1).await;
    let leader = world.leader(0).await;
    let wiped = [1, 2, 3].into_iter().find(|node| *node != leader).unwrap();
    world.register(wiped).await;
    let group = world.group(leader, 0);
    group.change_voters(VoterChange::Demote(wiped), group.members_known()).await.unwrap();
    world.assert_equal_states(0).await;
    world.stop(wiped).await;
    for has_leader in [true, false] {
        if !has_leader {
            world.stop(leader).await;
        }
        world.wipe(wiped);
        let opened = world.open(wiped).await;
        let is_refused = match opened {
            Err(OpenError::Wiped { group: 0, .. }) => has_leader,
            // The others cannot know whether it was removed since.
            Err(OpenError::InDoubt { group: 0 }) => !has_leader,
            _ => false,
        };
        assert!(is_refused, "leader: {has_leader}, {:?}", opened.err());
    }
    world.stop_all().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_that_stops_before_it_has_announced_its_level_holds_back_no_command() {
    let mut world = World::start(1, SnapshotRules::default()).await;
    world.configure(1).await;
    let address = world.reserve_address(4);
    world.run(4).await;
    let leader = world.leader(0).await;
    world.group(leader, 0).add_member(4, &address).await.unwrap();
    world.stop(4).await;
    assert_eq!(world.propose(leader, 0, &Command::FoundCluster { cluster: ClusterId([7; 16]) }).await, Outcome::Done);
    assert_eq!(world.propose(leader, 0, &Command::Checkpoints(Vec::new())).await, Outcome::Each(Vec::new()));
    world.stop_all().await;
}
