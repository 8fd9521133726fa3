//! Decides which node counts which shard, for each group that this node leads.
//!
//! Reads: heartbeats, drain marks and assignments. Writes: `AssignShard` and `PlanMove`. Promises: at most one round is
//! in flight. A round that lost a race changes nothing, because each assignment names the epoch it saw. A new leader
//! first catches up with its predecessor's plans. On restart: listens for a whole lease first.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use actix::prelude::*;
use clicktally_proto::command::{Command, Outcome};
use clicktally_proto::identity::ids::NodeId;
use clicktally_proto::identity::shard_key::ShardId;
use clicktally_raft_store::FailStopOnPanic;
use clicktally_raft_store::group::{Group, sleep_while_calm};
use clicktally_state::placement::{Decision, PlacementFacts, PlacementRules, Seat, seats};
use futures::future::join_all;
use tokio::time::Instant;

/// How often placement runs while a node is late or a shard moves. It notices a dead node within a lease plus one
/// interval.
const ROUND: Duration = Duration::from_millis(50);
/// Maximum time for which rounds are skipped while the [`Situation`] stays the same. Only load balancing is delayed by
/// that.
const SKIPPED_MAX: Duration = Duration::from_secs(1);

/// The facts that can make a placement decision urgent. Loads and the placement of other groups are left out: they are
/// never urgent, and cost far more to evaluate.
#[derive(Debug, PartialEq, Eq)]
struct Situation {
    has_listened: bool,
    /// Each living node, whether it accepts shards, and whether it is leaving.
    live: Vec<(NodeId, bool, bool)>,
    members: BTreeSet<NodeId>,
    draining: BTreeSet<NodeId>,
    seats: Vec<(ShardId, Seat)>,
}

#[derive(Debug)]
pub struct PlacementActor {
    group: Group,
    /// Every group of the cluster, to measure a node's whole load.
    all: Arc<[Group]>,
    rules: PlacementRules,
    is_deciding: bool,
    /// The term in which this replica has everything that earlier leaders committed. Before that, a plan could replace
    /// one that its shard's owner is carrying out already.
    caught_up_in: Option<u64>,
    /// The situation and time of the last round, if that round made no decision.
    calm: Option<(Situation, Instant)>,
    /// Stops the process if this actor panics, because a node that no longer places shards must not stay leader.
    _guard: FailStopOnPanic,
}

impl PlacementActor {
    pub fn new(group: Group, all: Arc<[Group]>, lease: Duration) -> PlacementActor {
        let guard = FailStopOnPanic("placing the shards of a group");
        PlacementActor {
            group,
            all,
            rules: PlacementRules { lease },
            is_deciding: false,
            caught_up_in: None,
            calm: None,
            _guard: guard,
        }
    }

    /// Returns the seats of the other groups' shards, as this node's replicas have them.
    fn seats_elsewhere(&self) -> BTreeMap<ShardId, Seat> {
        let others = self.all.iter().filter(|group| group.id() != self.group.id());
        others.flat_map(|group| group.read(|state| seats(state).collect::<Vec<_>>())).collect()
    }

    fn catch_up(&mut self, term: u64, context: &mut Context<Self>) {
        self.is_deciding = true;
        let group = self.group.clone();
        let caught_up = async move { group.read_barrier().await };
        context.spawn(caught_up.into_actor(self).map(move |caught_up, actor, _| {
            actor.is_deciding = false;
            // A barrier that fails is tried again in the next round.
            actor.caught_up_in = caught_up.ok().map(|()| term);
        }));
    }

    fn plan_round(&self, context: &mut Context<Self>) {
        let (group, lease) = ([self.group.clone()], self.rules.lease);
        let due = async move {
            tokio::time::sleep(ROUND).await;
            sleep_while_calm(&group, lease).await;
        };
        context.spawn(due.into_actor(self).map(|(), actor, context| {
            actor.round(context);
            actor.plan_round(context);
        }));
    }

    fn round(&mut self, context: &mut Context<Self>) {
        if self.is_deciding || !self.group.is_leader() {
            return;
        }
        let (_, term) = self.group.leader_and_term();
        if self.caught_up_in != Some(term) {
            return self.catch_up(term, context);
        }
        let (heartbeats, lease) = (self.group.heartbeats(), self.rules.lease);
        let live = heartbeats.live(lease).map(|(node, heard)| (node, heard.accepts_shards, heard.is_leaving)).collect();
        let (shards, situation) = self.group.read(|state| {
            let situation = Situation {
                has_listened: heartbeats.has_listened(lease),
                live,
                members: state.nodes().keys().copied().collect(),
                draining: state.draining().clone(),
                seats: seats(state).collect(),
            };
            (state.shards().clone(), situation)
        });
        let is_balance_asked = self.group.take_rebalance();
        if let Some((calm, since)) = &self.calm
            && *calm == situation
            && since.elapsed() < SKIPPED_MAX
            && !is_balance_asked
        {
            return;
        }
        let decisions = self.rules.decide(&PlacementFacts {
            heartbeats: &heartbeats,
            members: &situation.members,
            draining: &situation.draining,
            shards: &shards,
            elsewhere: &self.seats_elsewhere(),
            is_balance_asked,
        });
        self.calm = decisions.is_empty().then(|| (situation, Instant::now()));
        if decisions.is_empty() {
            return;
        }
        self.is_deciding = true;
        let group = self.group.clone();
        // Propose all moves at once: a dead node's shards should not wait for each other's commits.
        let carry_out = async move {
            join_all(decisions.into_iter().map(|decision| carry_out(&group, decision))).await;
        };
        context.spawn(carry_out.into_actor(self).map(|(), actor, _| actor.is_deciding = false));
    }
}

async fn carry_out(group: &Group, decision: Decision) {
    let (command, shard, node) = match decision {
        Decision::Assign(assignment) => (Command::AssignShard(assignment), assignment.shard, assignment.owner),
        Decision::Plan(plan) => (Command::PlanMove(plan), plan.shard, plan.heir),
    };
    let shard = shard.0;
    match (decision, group.propose(&command).await) {
        (Decision::Assign(_), Ok(Outcome::Assigned { epoch })) => {
            tracing::info!(shard, owner = node, epoch = epoch.0, "shard assigned");
        }
        (Decision::Plan(_), Ok(Outcome::Done)) => tracing::info!(shard, heir = node, "move planned"),
        // The next round decides again from the current state.
        (_, other) => tracing::info!(shard, node, ?other, "placement decision not applied"),
    }
}

impl Actor for PlacementActor {
    type Context = Context<Self>;

    fn started(&mut self, context: &mut Context<Self>) {
        self.plan_round(context);
    }
}
