//! Keeps a few living voters in each group.
//!
//! *Reads*: heartbeats, the drain marks, the members of every group, and how far each learner has caught up. *Does*: at
//! most one change at a time for each group that this node leads ([`clicktally_state::voters`] decides which).
//! *Promises*: a change is carried out only while the members are those it was decided on. A change that fails is
//! decided anew. *On restart*: listens for a lease first.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use clicktally_proto::clock::Clock;
use clicktally_proto::identity::ids::NodeId;
use clicktally_raft_store::MembersSeen;
use clicktally_raft_store::group::{Group, sleep_while_calm};
use clicktally_runtime::retry;
use clicktally_state::leadership::GroupReign;
use clicktally_state::voters::{VoterChange, VoterFacts, VoterRules};
use futures::FutureExt;
use futures::future::join_all;
use tokio::sync::watch;
use tokio::time::{MissedTickBehavior, interval};

use super::presence::Presence;

/// The interval between checks while the cluster is changing. It is short because a leaving node waits to hand over its
/// votes.
const ROUND: Duration = Duration::from_millis(100);
/// The pause after a change that failed. A leader that has lost its majority can change nothing.
const FAILED_PAUSE: Duration = Duration::from_secs(1);
/// How long all members must be unchanged before a healthy voter loses its vote.
const SETTLE: Duration = Duration::from_secs(3);

pub struct VoterKeeper {
    node: NodeId,
    groups: Arc<[Group]>,
    presence: Presence,
    clock: Arc<dyn Clock>,
    rules: VoterRules,
    /// The members of each group at the last check. `changed_at` is the monotonic time of their last change.
    seen: Vec<MembersSeen>,
    changed_at: Duration,
}

/// A voter change, and the membership on which it was decided.
struct Decided {
    group: Group,
    change: VoterChange,
    seen: MembersSeen,
}

impl VoterKeeper {
    pub fn new(
        node: NodeId,
        groups: Arc<[Group]>,
        presence: Presence,
        clock: Arc<dyn Clock>,
        lease: Duration,
        wanted: usize,
    ) -> VoterKeeper {
        let changed_at = clock.monotonic();
        let rules = VoterRules { wanted, lease, settle: SETTLE };
        VoterKeeper { node, groups, presence, clock, rules, seen: Vec::new(), changed_at }
    }

    #[clicktally_proto::boxed]
    pub async fn run(mut self, mut stop: watch::Receiver<bool>) {
        let mut ticks = interval(ROUND);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                _ = sleep_while_calm(&self.groups, self.rules.lease).then(|()| ticks.tick()) => {}
                _ = stop.wait_for(|stop| *stop) => return,
            }
            let decided = self.look();
            if decided.is_empty() {
                continue;
            }
            let carried_out = tokio::select! {
                carried_out = join_all(decided.into_iter().map(carry_out)) => carried_out,
                _ = stop.wait_for(|stop| *stop) => return,
            };
            if carried_out.contains(&false) && retry::pause(FAILED_PAUSE, &mut stop).await.is_none() {
                return;
            }
        }
    }

    fn look(&mut self) -> Vec<Decided> {
        let now = self.clock.monotonic();
        // Read the membership before the other facts. If it changes in between, the group rejects the voter change.
        let seen: Vec<MembersSeen> = self.groups.iter().map(Group::members_known).collect();
        if seen != self.seen {
            (self.seen, self.changed_at) = (seen, now);
        }
        if !self.groups.iter().any(Group::is_leader) {
            return Vec::new();
        }
        let reigns: Vec<GroupReign> = self.groups.iter().map(Group::reign).collect();
        let mut draining = BTreeSet::new();
        let mut registered: Option<BTreeSet<NodeId>> = None;
        for group in self.groups.iter() {
            group.read(|state| {
                draining.extend(state.draining().iter().copied());
                match &mut registered {
                    Some(registered) => registered.retain(|node| state.nodes().contains_key(node)),
                    None => registered = Some(state.nodes().keys().copied().collect()),
                }
            });
        }
        let decided = self.rules.decide(&VoterFacts {
            node: self.node,
            heartbeats: &self.presence.view(),
            registered: &registered.unwrap_or_default(),
            draining: &draining,
            groups: &reigns,
            settled_for: now.saturating_sub(self.changed_at),
        });
        let with_members = decided.into_iter().filter_map(|(id, change)| {
            let (group, seen) = self.groups.iter().zip(&self.seen).find(|(group, _)| group.id() == id)?;
            Some(Decided { group: group.clone(), change, seen: *seen })
        });
        with_members.collect()
    }
}

/// Returns whether the voters have changed.
async fn carry_out(decided: Decided) -> bool {
    let Decided { group, change, seen } = decided;
    let id = group.id().0;
    let changed = group.change_voters(change, seen).await;
    match &changed {
        Ok(()) => tracing::info!(group = id, ?change, "the voters have changed"),
        Err(error) => tracing::warn!(group = id, ?change, %error, "the voters have not changed"),
    }
    changed.is_ok()
}
