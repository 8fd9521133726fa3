//! The leader's part of a change of members.

use std::collections::{BTreeMap, BTreeSet};

use clicktally_proto::codec;
use clicktally_proto::command::Command;
use clicktally_proto::identity::ids::NodeId;
use openraft::async_runtime::WatchReceiver;
use openraft::errors::{ChangeMembershipError, ClientWriteError, RaftError};
use openraft::raft::Precondition;
use openraft::{BasicNode, ChangeMembers};
use tokio::time::timeout;

use crate::group::group_core::{GroupCore, LEADER_DEADLINE, MEMBERS_DEADLINE, write_error};
use crate::peers::messages::{LeaderAnswer, LeaderReply, MemberChange, MembersSeen};
use crate::type_config::{CommandBytes, LogId, TypeConfig};
use clicktally_state::leadership::BEHIND_MAX;
use clicktally_state::voters::VoterChange;

type Changed = Result<LogId, LeaderReply>;

const HAVE_CHANGED: &str = "the members have changed since the request was made";

/// Without nodes, as in [`VoterChange::Finish`], openraft only takes the last step of a change that was interrupted.
fn voters_after(change: VoterChange) -> ChangeMembers<NodeId, BasicNode> {
    let nodes = |node: Option<NodeId>| node.into_iter().collect::<BTreeSet<NodeId>>();
    ChangeMembers::Batch(vec![
        ChangeMembers::AddVoterIds(nodes(change.promoted())),
        ChangeMembers::RemoveVoters(nodes(change.demoted())),
    ])
}

impl GroupCore {
    pub(super) fn members_seen(&self) -> MembersSeen {
        MembersSeen(*self.raft.metrics().borrow_watched().membership_config.log_id())
    }

    /// Changes the members. With `seen`, only if they are still those of that entry.
    pub(super) async fn change_members(&self, change: &MemberChange, seen: Option<MembersSeen>) -> LeaderReply {
        if !self.is_leader() {
            return LeaderReply::NotLeader(self.leader());
        }
        let changed = async {
            match change {
                MemberChange::Add { node, address } => self.add(*node, address, seen).await,
                MemberChange::Remove { node } => self.remove(*node, seen).await,
                MemberChange::TransferLeader { to } => return self.transfer_leader(*to).await,
            }
            .map_or_else(|reply| reply, |_| LeaderReply::Done(LeaderAnswer::Accepted))
        };
        match timeout(MEMBERS_DEADLINE, changed).await {
            Ok(reply) => reply,
            Err(_) => LeaderReply::Undecided("the members did not change within the deadline".to_owned()),
        }
    }

    /// The node joins as a learner, so that no majority waits for a member that has no entries yet.
    async fn add(&self, node: NodeId, address: &str, seen: Option<MembersSeen>) -> Changed {
        self.forget_registration(node).await?;
        let learner = ChangeMembers::AddNodes(BTreeMap::from([(node, BasicNode::new(address))]));
        let joined = self.change_if(learner, true, seen).await?;
        self.learner_caught_up(node, joined).await?;
        Ok(joined)
    }

    /// A node may have registered itself while it was being removed. Its peers would take that as proof that its new,
    /// empty disk has held entries, and refuse the node.
    async fn forget_registration(&self, node: NodeId) -> Result<(), LeaderReply> {
        let is_member = self.metrics().membership_config.get_node(&node).is_some();
        if is_member || !self.replica.read(|state| state.nodes().contains_key(&node)) {
            return Ok(());
        }
        let removal = codec::encode(&Command::RemoveNode(node)).map_err(|e| LeaderReply::Refused(e.to_string()))?;
        self.raft.client_write(CommandBytes(removal.into())).await.map(drop).map_err(write_error)
    }

    /// A learner takes over the vote of a removed voter in the same change. A group with one voter less might have no
    /// majority left, and could not even promote a learner then.
    ///
    /// A change of voters that was interrupted is finished first. Taken together with a removal, its last step would
    /// also drop the node that it has demoted.
    async fn remove(&self, node: NodeId, mut seen: Option<MembersSeen>) -> Changed {
        let is_interrupted = self.metrics().membership_config.membership().get_joint_config().len() > 1;
        if is_interrupted {
            let finished = self.change_if(voters_after(VoterChange::Finish), true, seen).await?;
            seen = Some(MembersSeen(Some(finished)));
        }
        let nodes = BTreeSet::from([node]);
        let change = match self.raft.voter_ids().any(|voter| voter == node) {
            true => {
                let heir = ChangeMembers::AddVoterIds(self.heir(node).into_iter().collect());
                ChangeMembers::Batch(vec![heir, ChangeMembers::RemoveVoters(nodes)])
            }
            false => ChangeMembers::RemoveNodes(nodes),
        };
        self.change_if(change, false, seen).await
    }

    /// The learner that lacks the fewest entries. A dead one lacks more and more.
    fn heir(&self, removed: NodeId) -> Option<NodeId> {
        let metrics = self.metrics();
        let learners =
            metrics.membership_config.membership().non_write_voter_ids().filter(|learner| *learner != removed);
        let is_registered = |learner: &NodeId| self.replica.read(|state| state.nodes().contains_key(learner));
        let acknowledged = |learner: NodeId| {
            let index = metrics.replication.as_ref()?.get(&learner)?.as_ref()?.index;
            Some((metrics.last_log_index?.saturating_sub(index), learner))
        };
        let (behind, heir) = learners.filter(is_registered).filter_map(acknowledged).min()?;
        (behind <= BEHIND_MAX).then_some(heir)
    }

    /// Changes which members vote. Only the leader decides that, so this is never forwarded.
    pub(super) async fn change_voters(
        &self,
        change: VoterChange,
        seen: MembersSeen,
    ) -> Result<LeaderAnswer, LeaderReply> {
        match timeout(LEADER_DEADLINE, self.change_if(voters_after(change), true, Some(seen))).await {
            Ok(changed) => changed.map(|_| LeaderAnswer::Accepted),
            Err(_) => Err(LeaderReply::Undecided("the voters did not change within the deadline".to_owned())),
        }
    }

    /// Changes the members if they are still those of `seen`, or else those that this node knows.
    ///
    /// A leader that was removed leads for another moment. openraft has an assert against a change by such a leader, so
    /// this node must be one of those members.
    async fn change_if(
        &self,
        change: ChangeMembers<NodeId, BasicNode>,
        is_retained: bool,
        seen: Option<MembersSeen>,
    ) -> Changed {
        let known = self.metrics().membership_config.clone();
        if known.get_node(&self.node).is_none() {
            return Err(LeaderReply::NotLeader(None));
        }
        let last_membership_log_id = *known.log_id();
        if seen.is_some_and(|seen| seen.0 != last_membership_log_id) {
            return Err(LeaderReply::Undecided(HAVE_CHANGED.to_owned()));
        }
        let condition = [Precondition::LastMembershipLogId { last_membership_log_id }];
        match self.raft.change_membership_if(change, is_retained, condition).await {
            Ok(written) => Ok(written.log_id),
            Err(RaftError::APIError(ClientWriteError::PreconditionFailed(_))) => {
                Err(LeaderReply::Undecided(HAVE_CHANGED.to_owned()))
            }
            // The present members or the leader's first entry are not committed yet, as just after an election.
            Err(RaftError::APIError(
                error @ ClientWriteError::ChangeMembershipError(
                    ChangeMembershipError::InProgress(_) | ChangeMembershipError::UncommittedLeaderLog(_),
                ),
            )) => Err(LeaderReply::Undecided(error.to_string())),
            Err(error) => Err(write_error(error)),
        }
    }

    /// Waits until the learner is nearly up to date, or is no longer a member.
    async fn learner_caught_up(&self, node: NodeId, joined: LogId) -> Result<(), LeaderReply> {
        let lag_max = self.raft.config().replication_lag_threshold;
        let has_caught_up = |metrics: &openraft::RaftMetrics<TypeConfig>| {
            let (Some(followers), Some(last)) = (&metrics.replication, metrics.last_log_index) else { return false };
            let acknowledged = followers.get(&node).copied().flatten().map(|log_id| log_id.index);
            acknowledged.is_some_and(|index| last.saturating_sub(index) <= lag_max)
        };
        let is_settled = |metrics: &openraft::RaftMetrics<TypeConfig>| {
            let is_member = metrics.membership_config.get_node(&node).is_some();
            let knows_members = *metrics.membership_config.log_id() >= Some(joined);
            knows_members && (!is_member || metrics.replication.is_none() || has_caught_up(metrics))
        };
        match self.raft.wait(None).metrics(is_settled, "a learner catches up").await {
            Ok(metrics) if metrics.replication.is_some() => Ok(()),
            // The next leader knows.
            Ok(metrics) => Err(LeaderReply::NotLeader(metrics.current_leader)),
            Err(error) => Err(LeaderReply::Undecided(error.to_string())),
        }
    }

    async fn transfer_leader(&self, to: NodeId) -> LeaderReply {
        if to == self.node {
            return LeaderReply::Done(LeaderAnswer::Accepted);
        }
        // In the middle of a change of voters, a node that is about to lose its vote must not lead.
        if !self.metrics().membership_config.get_joint_config().iter().all(|voters| voters.contains(&to)) {
            return LeaderReply::Refused(format!("node {to} is not a voter of group {}", self.id.0));
        }
        if let Err(fatal) = self.raft.trigger().transfer_leader(to).await {
            return LeaderReply::Halted(fatal.to_string());
        }
        match self.raft.wait(Some(LEADER_DEADLINE)).current_leader(to, "transfer of leadership").await {
            Ok(_) => LeaderReply::Done(LeaderAnswer::Accepted),
            Err(error) => LeaderReply::Undecided(error.to_string()),
        }
    }
}
