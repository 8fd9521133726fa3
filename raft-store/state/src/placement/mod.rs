//! Decides which node counts which shard. Pure: the live nodes, the owners and the loads go in, and assignments and
//! plans come out.
//!
//! The leader of each group runs it. It decides in this order:
//!
//! 1. A shard without a living owner is assigned at once, because no node counts it.
//! 2. A leaving node hands over all its shards at once, and a draining node a few at a time. Both are planned moves:
//!    the owner commits what it has read and assigns the shard itself ([`clicktally_proto::command::PlanMove`]).
//! 3. Other shards move only to balance the load, rarely and a few at a time ([`balance`]).
//!
//! Two placements cannot cross, because every assignment and every plan names the epoch that it saw.

pub mod balance;
mod node_loads;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use clicktally_proto::command::{AssignShard, PlanMove};
use clicktally_proto::fault::is_broken;
use clicktally_proto::identity::ids::NodeId;
use clicktally_proto::identity::shard_key::ShardId;

use crate::group_state::GroupState;
use crate::liveness::{HeartbeatView, ShardLoad};
use crate::shards::ShardEntry;
use node_loads::NodeLoads;
pub use node_loads::{IDLE_SHARD_CLICKS_PER_S, weight};

/// How many of a group's shards leave a draining node at the same time. Each move pauses its shard for a moment.
pub const DRAIN_MOVES_MAX: usize = 2;
/// How many shards of the whole cluster move for balance at the same time.
pub const BALANCE_MOVES_MAX: usize = 2;

#[derive(Debug, Clone, Copy)]
pub struct PlacementRules {
    /// A node that has been silent for this long counts as dead, and its shards go to other nodes.
    pub lease: Duration,
}

/// What the leader sees of the cluster at one moment.
#[derive(Debug)]
pub struct PlacementFacts<'a> {
    pub heartbeats: &'a HeartbeatView,
    /// The nodes that may own shards. The heartbeats may also name a node that has been removed.
    pub members: &'a BTreeSet<NodeId>,
    pub draining: &'a BTreeSet<NodeId>,
    /// The shards of this group.
    pub shards: &'a BTreeMap<ShardId, ShardEntry>,
    /// The shards of the other groups, so that the rule weighs a node's whole load.
    pub elsewhere: &'a BTreeMap<ShardId, Seat>,
    /// An operator asked for balance now, so any improvement is worth a move.
    pub is_balance_asked: bool,
}

/// Where a shard is, and where it is going.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Seat {
    pub owner: Option<NodeId>,
    pub heir: Option<NodeId>,
}

impl From<&ShardEntry> for Seat {
    fn from(entry: &ShardEntry) -> Seat {
        Seat { owner: entry.owner, heir: entry.heir }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Decision {
    /// Takes effect at once, without the present owner.
    Assign(AssignShard),
    /// The owner hands the shard over after its last commit.
    Plan(PlanMove),
}

impl PlacementRules {
    pub fn decide(&self, facts: &PlacementFacts<'_>) -> Vec<Decision> {
        let round = Round::new(self, facts);
        // Until this node has listened for a whole lease, silence proves nothing. It may not have heard every node yet,
        // and would give all shards without an owner to the first node it heard. A node that announces its shutdown has
        // been heard, and must not wait: a stall of this node would turn a planned stop into a failover.
        if facts.heartbeats.has_listened(self.lease) { round.decide() } else { round.relieve_the_leaving() }
    }
}

/// The working state of one placement round: the shards' owners as they will be after its decisions.
struct Round<'a> {
    facts: &'a PlacementFacts<'a>,
    /// Nodes whose shards are counted now, whether or not they keep them.
    present: BTreeSet<NodeId>,
    leaving: BTreeSet<NodeId>,
    /// The load of the nodes that may be given shards.
    takers: NodeLoads,
    seats: BTreeMap<ShardId, Seat>,
    decisions: Vec<Decision>,
}

impl<'a> Round<'a> {
    fn new(rules: &PlacementRules, facts: &'a PlacementFacts<'a>) -> Round<'a> {
        let is_member = |node: NodeId| facts.members.contains(&node);
        let lease = if is_broken("lease-halved") { rules.lease / 2 } else { rules.lease };
        let live = || {
            let heard = facts.heartbeats.live(lease);
            heard.filter(|(node, heartbeat)| heartbeat.accepts_shards && is_member(*node))
        };
        let is_staying = |node: &NodeId, is_leaving: bool| !is_leaving && !facts.draining.contains(node);
        let mut takers: Vec<(NodeId, u16)> = live()
            .filter(|(node, heartbeat)| is_staying(node, heartbeat.is_leaving))
            .map(|(node, heartbeat)| (node, heartbeat.threads))
            .collect();
        if takers.is_empty() {
            // A draining node may take shards if no other node can, because otherwise their clicks are not counted.
            takers = live().filter(|(_, heartbeat)| !heartbeat.is_leaving).map(|(node, h)| (node, h.threads)).collect();
        }
        let mut round = Round {
            facts,
            present: live().map(|(node, _)| node).collect(),
            leaving: live().filter(|(_, heartbeat)| heartbeat.is_leaving).map(|(node, _)| node).collect(),
            takers: NodeLoads::new(takers),
            seats: facts.shards.iter().map(|(&shard, entry)| (shard, entry.into())).collect(),
            decisions: Vec::new(),
        };
        for (&shard, seat) in facts.elsewhere.iter().chain(&round.seats) {
            let keeper = seat.heir.filter(|heir| round.takers.has(*heir)).or(seat.owner);
            if let Some(node) = keeper {
                round.takers.add(node, weight(round.load(shard)));
            }
        }
        round
    }

    fn decide(mut self) -> Vec<Decision> {
        if self.takers.is_empty() {
            return Vec::new();
        }
        self.house_the_homeless();
        self.forget_heirs_that_cannot_take();
        self.empty_nodes(|_| true);
        self.even_out();
        self.decisions
    }

    fn relieve_the_leaving(mut self) -> Vec<Decision> {
        let leaving = self.leaving.clone();
        self.empty_nodes(|node| leaving.contains(&node));
        self.decisions
    }

    /// Assigns the heaviest shards first, so that the light ones even out the rest.
    fn house_the_homeless(&mut self) {
        let mut homeless: Vec<ShardId> =
            self.seats_where(|round, seat| !seat.owner.is_some_and(|n| round.present.contains(&n)));
        homeless.sort_by_key(|&shard| (std::cmp::Reverse(weight(self.load(shard))), shard));
        for shard in homeless {
            let heir = self.seats[&shard].heir.filter(|heir| self.takers.has(*heir));
            // The loads already include the shards that are planned to move to a node.
            let Some(node) = heir.or_else(|| self.takers.lightest_after(weight(self.load(shard)))) else { return };
            if heir.is_none() {
                self.takers.add(node, weight(self.load(shard)));
            }
            debug_assert!(self.present.contains(&node), "only a living member gets a shard");
            self.seats.insert(shard, Seat { owner: Some(node), heir: None });
            let expected_epoch = self.facts.shards[&shard].epoch;
            self.decisions.push(Decision::Assign(AssignShard { shard, owner: Some(node), expected_epoch }));
        }
    }

    /// Cancels planned moves to nodes that can no longer take shards, if the owner may keep the shard. A leaving owner
    /// gets another target in the next step.
    fn forget_heirs_that_cannot_take(&mut self) {
        let is_stale = |round: &Round<'_>, seat: &Seat| {
            seat.heir.is_some_and(|heir| !round.takers.has(heir))
                && seat.owner.is_some_and(|owner| round.takers.has(owner))
        };
        for shard in self.seats_where(is_stale) {
            self.plan(shard, None);
        }
    }

    /// Plans moves for the shards of nodes that may not keep them. Only nodes for which `is_meant` is true are emptied.
    fn empty_nodes(&mut self, is_meant: impl Fn(NodeId) -> bool) {
        let is_going = |round: &Round<'_>, seat: &Seat| {
            seat.owner.is_some_and(|owner| is_meant(owner) && !round.takers.has(owner))
        };
        let has_heir = |round: &Round<'_>, seat: &Seat| seat.heir.is_some_and(|heir| round.takers.has(heir));
        let under_way = self.seats_where(|round, seat| is_going(round, seat) && has_heir(round, seat)).len();
        let mut drains_left = DRAIN_MOVES_MAX.saturating_sub(under_way);
        for shard in self.seats_where(|round, seat| is_going(round, seat) && !has_heir(round, seat)) {
            if !self.seats[&shard].owner.is_some_and(|owner| self.leaving.contains(&owner)) {
                if drains_left == 0 {
                    continue;
                }
                drains_left -= 1;
            }
            let shard_weight = weight(self.load(shard));
            let Some(node) = self.takers.lightest_after(shard_weight) else { return };
            self.takers.add(node, shard_weight);
            self.plan(shard, Some(node));
        }
    }

    fn even_out(&mut self) {
        let is_moving = |seat: &Seat| seat.heir.is_some();
        let seats = self.seats.values().chain(self.facts.elsewhere.values());
        let under_way = seats.filter(|seat| is_moving(seat)).count();
        // Moves under way count towards the limit, so balance waits while many shards change their owner.
        for _ in under_way..BALANCE_MOVES_MAX {
            let settled =
                self.seats_where(|round, seat| seat.owner.is_some_and(|n| round.takers.has(n)) && !is_moving(seat));
            let movable = settled.into_iter().filter_map(|shard| {
                let owner = self.seats[&shard].owner?;
                let is_just_assigned = self.facts.shards[&shard].owner != Some(owner);
                (!is_just_assigned).then(|| (shard, owner, weight(self.load(shard))))
            });
            let movable: Vec<(ShardId, NodeId, u64)> = movable.collect();
            let Some(best) = balance::best_move(&self.takers, &movable, self.facts.is_balance_asked) else { return };
            self.takers.transfer(best.from, best.to, best.weight);
            self.plan(best.shard, Some(best.to));
        }
    }

    fn plan(&mut self, shard: ShardId, heir: Option<NodeId>) {
        if let Some(seat) = self.seats.get_mut(&shard) {
            debug_assert!(seat.owner.is_some(), "only an owner can hand a shard over");
            debug_assert_ne!(heir, seat.owner, "a shard moves to another node");
            seat.heir = heir;
        }
        let expected_epoch = self.facts.shards[&shard].epoch;
        self.decisions.push(Decision::Plan(PlanMove { shard, heir, expected_epoch }));
    }

    fn seats_where(&self, is_wanted: impl Fn(&Round<'_>, &Seat) -> bool) -> Vec<ShardId> {
        self.seats.iter().filter(|(_, seat)| is_wanted(self, seat)).map(|(&shard, _)| shard).collect()
    }

    fn load(&self, shard: ShardId) -> ShardLoad {
        self.facts.heartbeats.loads.get(&shard).copied().unwrap_or_default()
    }
}

/// The current and next owner of each shard of a group, for placement in the other groups.
pub fn seats(state: &GroupState) -> impl Iterator<Item = (ShardId, Seat)> + '_ {
    state.shards().iter().map(|(&shard, entry)| (shard, entry.into()))
}

#[cfg(test)]
mod tests;
