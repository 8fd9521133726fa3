//! Decides which members of a group vote. Pure: the inputs are which nodes are alive, vote and have caught up; the
//! output is membership changes.
//!
//! A commit waits for a majority of the voters, so a group has only a few of them. Every other node keeps a replica as
//! a learner. It may own shards and answer budget checks, and it replaces a voter that is lost.
//!
//! Every node runs the rule for the groups it leads. At most one change of a group is decided at a time, the first of:
//!
//! 1. A change that was interrupted is finished. Until then the group needs two majorities.
//! 2. A dead voter is replaced, then one that drains or leaves.
//! 3. A learner is promoted if there are too few voters.
//! 4. A voter is demoted if there are too many: at first every founder votes.
//! 5. A vote moves if the votes of all groups are spread unevenly over the nodes.
//!
//! The last two changes are not urgent, so they wait until the membership of all groups has been stable for a while.
//! The rule never touches the leader's own vote, because leadership moves first ([`crate::leadership`]). It decides
//! nothing that would leave a group without a living majority.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use clicktally_proto::fault::is_broken;
use clicktally_proto::identity::ids::NodeId;
use clicktally_proto::identity::shard_key::GroupId;

use crate::leadership::{BEHIND_MAX, GroupReign};
use crate::liveness::HeartbeatView;

/// A voter that is silent for this many leases counts as dead. Its shards move after one lease, but its vote moves
/// later, so that a quick restart keeps the vote.
pub const DEAD_AFTER_LEASES: u32 = 3;

#[derive(Debug, Clone, Copy)]
pub struct VoterRules {
    /// How many members of each group vote.
    pub wanted: usize,
    /// A node not heard for this long is given no vote.
    pub lease: Duration,
    /// How long the membership of all groups must be stable before a change that is not urgent.
    pub settle: Duration,
}

/// What one node sees at one moment.
#[derive(Debug)]
pub struct VoterFacts<'a> {
    /// The node that decides.
    pub node: NodeId,
    pub heartbeats: &'a HeartbeatView,
    /// The nodes that are registered in every group. Any other node has just been added, or is about to be removed.
    pub registered: &'a BTreeSet<NodeId>,
    pub draining: &'a BTreeSet<NodeId>,
    /// Every group of the cluster.
    pub groups: &'a [GroupReign],
    /// How long no group has changed its members, as seen here.
    pub settled_for: Duration,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum VoterChange {
    /// The last step of a change that was interrupted.
    Finish,
    Promote(NodeId),
    /// The voter becomes a learner.
    Demote(NodeId),
    Replace {
        old: NodeId,
        new: NodeId,
    },
}

impl VoterChange {
    pub fn promoted(self) -> Option<NodeId> {
        match self {
            VoterChange::Promote(node) | VoterChange::Replace { new: node, .. } => Some(node),
            VoterChange::Finish | VoterChange::Demote(_) => None,
        }
    }

    pub fn demoted(self) -> Option<NodeId> {
        match self {
            VoterChange::Demote(node) | VoterChange::Replace { old: node, .. } => Some(node),
            VoterChange::Finish | VoterChange::Promote(_) => None,
        }
    }

    /// The voters after the change.
    fn of(self, voters: &BTreeSet<NodeId>) -> BTreeSet<NodeId> {
        let kept = voters.iter().copied().filter(|voter| Some(*voter) != self.demoted());
        kept.chain(self.promoted()).collect()
    }
}

/// A node's fitness as a voter, from worst to best. A voter is replaced only by a node with a better standing.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Standing {
    Dead,
    /// The node is draining or leaving.
    Going,
    Staying,
}

impl VoterRules {
    /// At most one change for each group that the deciding node leads.
    pub fn decide(&self, facts: &VoterFacts<'_>) -> Vec<(GroupId, VoterChange)> {
        // A node cannot tell which peers are alive until it has listened to heartbeats for a whole lease.
        if !facts.heartbeats.has_listened(self.lease) {
            return Vec::new();
        }
        let mut round = Round::new(self, facts);
        let own = facts.groups.iter().filter(|reign| reign.leader == Some(facts.node));
        own.filter_map(|reign| Some((reign.group, round.next(reign)?))).collect()
    }
}

/// The working state of one call of [`VoterRules::decide`].
struct Round<'a> {
    rules: &'a VoterRules,
    facts: &'a VoterFacts<'a>,
    /// In how many groups each member votes, including the changes decided so far.
    votes: BTreeMap<NodeId, usize>,
    /// The one group whose vote may move for balance.
    uneven: Option<(GroupId, VoterChange)>,
}

impl<'a> Round<'a> {
    fn new(rules: &'a VoterRules, facts: &'a VoterFacts<'a>) -> Round<'a> {
        let mut votes: BTreeMap<NodeId, usize> = BTreeMap::new();
        for reign in facts.groups {
            for node in reign.voters.iter().chain(&reign.learners) {
                *votes.entry(*node).or_default() += usize::from(reign.voters.contains(node));
            }
        }
        let mut round = Round { rules, facts, votes, uneven: None };
        // All nodes see the same groups and pick the same group to rebalance. So two leaders never both move a vote to
        // one node.
        round.uneven = facts.groups.iter().find_map(|reign| Some((reign.group, round.fairer(reign)?)));
        round
    }

    fn next(&mut self, reign: &GroupReign) -> Option<VoterChange> {
        if reign.is_changing {
            // Wait for a lease before finishing the change, because an operator's change may still be in progress.
            return (self.facts.settled_for >= self.rules.lease).then_some(VoterChange::Finish);
        }
        let has_too_many = reign.voters.len() > self.rules.wanted;
        let change = match has_too_many {
            true => self.shrink(reign),
            false => self.replace(reign).or_else(|| self.fill(reign)).or_else(|| self.even_out(reign)),
        }?;
        if !self.has_majority(&reign.voters) || !self.has_majority(&change.of(&reign.voters)) {
            return None;
        }
        debug_assert!(change.demoted() != Some(self.facts.node), "the leader keeps its vote: leadership moves first");
        debug_assert!(change.promoted().is_none_or(|node| self.is_live(node)), "only a living node gets a vote");
        change.promoted().into_iter().for_each(|node| *self.votes.entry(node).or_default() += 1);
        change.demoted().into_iter().for_each(|node| *self.votes.entry(node).or_default() -= 1);
        Some(change)
    }

    fn replace(&self, reign: &GroupReign) -> Option<VoterChange> {
        let old = self.others(reign).min_by_key(|voter| (self.standing(*voter), *voter))?;
        let new = self.heir(reign, self.standing(old))?;
        Some(VoterChange::Replace { old, new })
    }

    fn fill(&self, reign: &GroupReign) -> Option<VoterChange> {
        let is_short = reign.voters.len() < self.rules.wanted;
        is_short.then(|| self.heir(reign, Standing::Going)).flatten().map(VoterChange::Promote)
    }

    /// Demotes the least fit voter: at once if it is dead, draining or leaving, and otherwise once the membership has
    /// settled.
    fn shrink(&self, reign: &GroupReign) -> Option<VoterChange> {
        let worth = |voter: &NodeId| {
            let (votes, turn) = (self.votes(*voter), self.turn(reign, *voter));
            (self.standing(*voter), self.is_live(*voter), Reverse(votes), Reverse(turn))
        };
        let least = self.others(reign).min_by_key(worth)?;
        let is_due = self.is_settled() || self.standing(least) < Standing::Staying;
        is_due.then_some(VoterChange::Demote(least))
    }

    fn even_out(&self, reign: &GroupReign) -> Option<VoterChange> {
        let (_, change) = self.uneven.filter(|(group, _)| *group == reign.group && self.is_settled())?;
        change.promoted().is_some_and(|heir| has_caught_up(reign, heir)).then_some(change)
    }

    fn is_settled(&self) -> bool {
        self.facts.settled_for >= self.rules.settle
    }

    /// Moves a vote from the node with the most votes to the one with the fewest, if that makes them more equal.
    fn fairer(&self, reign: &GroupReign) -> Option<VoterChange> {
        reign.leader?;
        let learners = reign.learners.iter().copied().filter(|learner| self.is_able(*learner));
        let new = learners.min_by_key(|learner| (self.votes(*learner), *learner))?;
        let old = self.others(reign).max_by_key(|voter| (self.votes(*voter), *voter))?;
        (self.votes(old) >= self.votes(new) + 2).then_some(VoterChange::Replace { old, new })
    }

    /// The best learner to promote, among the live, caught-up learners whose standing is above `least`.
    fn heir(&self, reign: &GroupReign, least: Standing) -> Option<NodeId> {
        let is_ready = |learner: &NodeId| {
            self.is_live(*learner) && self.facts.registered.contains(learner) && has_caught_up(reign, *learner)
        };
        let ready = reign.learners.iter().copied().filter(is_ready);
        let better = ready.filter(|learner| self.standing(*learner) > least && !self.is_leaving(*learner));
        better
            .min_by_key(|learner| (Reverse(self.standing(*learner)), self.votes(*learner), self.turn(reign, *learner)))
    }

    /// The voters besides the leader.
    fn others(&self, reign: &GroupReign) -> impl Iterator<Item = NodeId> {
        reign.voters.iter().copied().filter(|voter| Some(*voter) != reign.leader)
    }

    fn standing(&self, node: NodeId) -> Standing {
        let HeartbeatView { nodes, listening_for, .. } = self.facts.heartbeats;
        let silent_for = nodes.get(&node).map_or(*listening_for, |heard| heard.silent_for.min(*listening_for));
        let is_dead = silent_for >= self.rules.lease * DEAD_AFTER_LEASES && !is_broken("dead-voters-stay");
        match is_dead {
            true => Standing::Dead,
            false if self.is_leaving(node) || self.facts.draining.contains(&node) => Standing::Going,
            false => Standing::Staying,
        }
    }

    fn is_able(&self, node: NodeId) -> bool {
        let is_staying = self.standing(node) == Standing::Staying;
        is_staying && self.is_live(node) && self.facts.registered.contains(&node)
    }

    fn is_live(&self, node: NodeId) -> bool {
        let heard = self.facts.heartbeats.nodes.get(&node);
        node == self.facts.node || heard.is_some_and(|heard| heard.silent_for < self.rules.lease)
    }

    fn is_leaving(&self, node: NodeId) -> bool {
        self.facts.heartbeats.nodes.get(&node).is_some_and(|heard| heard.heartbeat.is_leaving)
    }

    fn has_majority(&self, voters: &BTreeSet<NodeId>) -> bool {
        voters.iter().filter(|voter| self.is_live(**voter)).count() > voters.len() / 2
    }

    fn votes(&self, node: NodeId) -> usize {
        self.votes.get(&node).copied().unwrap_or(0)
    }

    /// A tie-breaker that ranks the nodes differently in each group, so that leaders deciding at the same moment spread
    /// the votes.
    fn turn(&self, reign: &GroupReign, node: NodeId) -> usize {
        let before = self.votes.range(..node).count();
        let first = usize::from(reign.group.0) * self.rules.wanted % self.votes.len().max(1);
        (before + self.votes.len() - first) % self.votes.len().max(1)
    }
}

fn has_caught_up(reign: &GroupReign, node: NodeId) -> bool {
    reign.behind.get(&node).is_some_and(|behind| *behind <= BEHIND_MAX)
}

/// Whether a group waits for `node` to hand over its vote: the node votes there, and a live learner that is neither
/// leaving nor draining could take over.
pub fn owes_vote(
    reign: &GroupReign,
    node: NodeId,
    heartbeats: &HeartbeatView,
    draining: &BTreeSet<NodeId>,
    lease: Duration,
) -> bool {
    let mut able = heartbeats.live(lease).filter(|(other, heartbeat)| {
        *other != node && reign.learners.contains(other) && !heartbeat.is_leaving && !draining.contains(other)
    });
    reign.voters.contains(&node) && able.next().is_some()
}

#[cfg(test)]
mod tests;
