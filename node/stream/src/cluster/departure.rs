//! A planned stop: this node first hands over the shards it owns, the groups it leads and its votes. So no lease has to
//! run out.
//!
//! *Reads* the local replicas and the heartbeats heard. *Writes* nothing itself: it announces that it leaves, and the
//! leaders of its groups take over. *Promises*: it waits as long as the hand-over makes progress, because a stop that
//! ends as a failover costs a pause of counting. It abandons a hand-over that stalls or exceeds the overall deadline.
//!
//! The node sends heartbeats until its hand-over ends. If none of them arrives for a lease, the leaders take it for
//! dead, like any other node, and assign its shards at once. They cannot tell a node that stalls from one that was
//! killed while it was leaving, and to wait for a dead node would stop its shards. The epoch fences a node that only
//! stalled, so its clicks are read again and none counts twice.

use std::time::Duration;

use clicktally_proto::clock::Clock;
use clicktally_proto::identity::ids::NodeId;
use clicktally_raft_store::group::Group;
use clicktally_state::group_state::GroupState;
use clicktally_state::liveness::HeartbeatView;
use clicktally_state::voters::owes_vote;
use tokio::time::{MissedTickBehavior, interval};

use super::presence::Presence;

/// How long the node waits for the next shard or group to be taken over. Each takeover restarts the wait, because the
/// whole hand-over may take longer on a busy machine.
const STANDSTILL_MAX: Duration = Duration::from_secs(5);
/// How long the node waits in all. Supervisors commonly kill after 30 s, and the rest of the stop needs some of that.
const RELIEF_DEADLINE: Duration = Duration::from_secs(20);
const LOOK_EVERY: Duration = Duration::from_millis(20);

const _: () =
    assert!(STANDSTILL_MAX.as_secs() < RELIEF_DEADLINE.as_secs(), "a hand-over may make progress more than once");

/// Tells the other nodes, and waits until they have taken over what they can.
#[clicktally_proto::boxed]
pub async fn depart(node: NodeId, groups: &[Group], presence: &Presence, lease: Duration, clock: &dyn Clock) {
    presence.leave();
    let mut wait = ReliefWait::begin(clock.monotonic());
    let mut looks = interval(LOOK_EVERY);
    looks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        looks.tick().await;
        let heard = presence.view();
        let left = Burden {
            owned: groups.iter().map(|group| group.read(|state| owned_by(state, node))).sum(),
            led: groups.iter().filter(|group| group.is_leader()).count(),
            votes: groups.iter().filter(|group| owes_vote_in(group, node, &heard, lease)).count(),
        };
        if is_relieved(node, left, &heard, lease) {
            return;
        }
        if wait.is_over(left, clock.monotonic()) {
            let Burden { owned, led, votes } = left;
            tracing::warn!(
                shards = owned,
                groups = led,
                votes,
                "the other nodes did not take over everything in time; they will take over the rest as from a dead node"
            );
            return;
        }
    }
}

/// What a leaving node still has to hand over.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Burden {
    /// Shards owned.
    owned: usize,
    /// Groups led.
    led: usize,
    /// Groups in which the node votes and a learner could take over its vote.
    votes: usize,
}

impl Burden {
    fn total(self) -> usize {
        self.owned + self.led + self.votes
    }
}

/// Decides how long a leaving node waits: while its [`Burden`] shrinks, and never beyond the deadline.
#[derive(Debug)]
struct ReliefWait {
    began: Duration,
    /// When the remaining work last reached a new minimum.
    progressed: Duration,
    least: usize,
}

impl ReliefWait {
    /// `now` is monotonic, here and below.
    fn begin(now: Duration) -> ReliefWait {
        ReliefWait { began: now, progressed: now, least: usize::MAX }
    }

    fn is_over(&mut self, left: Burden, now: Duration) -> bool {
        assert!(now >= self.progressed, "the monotonic clock went back");
        if left.total() < self.least {
            self.least = left.total();
            self.progressed = now;
        }
        now - self.progressed >= STANDSTILL_MAX || now - self.began >= RELIEF_DEADLINE
    }
}

fn owned_by(state: &GroupState, node: NodeId) -> usize {
    state.shards().values().filter(|shard| shard.owner == Some(node)).count()
}

fn owes_vote_in(group: &Group, node: NodeId, heard: &HeartbeatView, lease: Duration) -> bool {
    let reign = group.reign();
    group.read(|state| owes_vote(&reign, node, heard, state.draining(), lease))
}

/// Whether the node may stop: it has nothing left to hand over, or no other node can take over, as when a whole cluster
/// stops.
fn is_relieved(node: NodeId, left: Burden, heard: &HeartbeatView, lease: Duration) -> bool {
    let others = heard.live(lease).filter(|(other, heartbeat)| *other != node && !heartbeat.is_leaving);
    let (mut another_leads, mut another_counts) = (false, false);
    for (_, heartbeat) in others {
        another_leads = true;
        another_counts |= heartbeat.accepts_shards;
    }
    // A vote is owed only where another node could take it.
    (left.owned == 0 || !another_counts) && (left.led == 0 || !another_leads) && left.votes == 0
}

#[cfg(test)]
mod tests {
    use clicktally_state::liveness::{HeardNode, Heartbeat};

    use super::*;

    const LEASE: Duration = Duration::from_secs(1);

    fn burden(owned: usize, led: usize) -> Burden {
        Burden { owned, led, votes: 0 }
    }

    fn heard(nodes: &[(NodeId, bool, bool)]) -> HeartbeatView {
        let node = |&(node, accepts_shards, is_leaving): &(NodeId, bool, bool)| {
            let heartbeat =
                Heartbeat { node, incarnation: 1, accepts_shards, is_leaving, threads: 1, loads: Vec::new() };
            (node, HeardNode { silent_for: Duration::ZERO, heartbeat })
        };
        HeartbeatView { nodes: nodes.iter().map(node).collect(), ..HeartbeatView::default() }
    }

    #[test]
    fn a_node_waits_for_nodes_that_can_relieve_it_and_for_no_others() {
        let beside = heard(&[(1, true, true), (2, true, false)]);
        assert!(!is_relieved(1, burden(3, 0), &beside, LEASE));
        assert!(!is_relieved(1, burden(0, 1), &beside, LEASE));
        assert!(is_relieved(1, burden(0, 0), &beside, LEASE));
        assert!(!is_relieved(1, Burden { votes: 1, ..burden(0, 0) }, &beside, LEASE));
        let no_counter = heard(&[(1, true, true), (2, false, false)]);
        assert!(is_relieved(1, burden(3, 0), &no_counter, LEASE));
        assert!(!is_relieved(1, burden(3, 1), &no_counter, LEASE));
        let all_leave = heard(&[(1, true, true), (2, true, true)]);
        assert!(is_relieved(1, burden(3, 1), &all_leave, LEASE));
        assert!(is_relieved(1, burden(3, 1), &heard(&[(1, true, true)]), LEASE));
    }

    #[test]
    fn a_slow_hand_over_is_waited_for_as_long_as_it_makes_progress() {
        let second = Duration::from_secs;
        let mut wait = ReliefWait::begin(second(100));
        // One shard in four seconds: slow, but each is progress.
        for (at, owned) in [(100, 4), (104, 3), (108, 2), (112, 1)] {
            assert!(!wait.is_over(burden(owned, 0), second(at)), "given up with {owned} left");
        }
        assert!(!wait.is_over(burden(1, 0), second(116)));
        assert!(wait.is_over(burden(1, 0), second(117)), "five seconds without progress");
    }

    #[test]
    fn a_hand_over_that_goes_back_and_forth_ends_at_the_deadline() {
        let mut wait = ReliefWait::begin(Duration::ZERO);
        let burdens = (0..).map(|step| burden(30 - step, step % 2));
        let looks = (0..RELIEF_DEADLINE.as_secs()).map(Duration::from_secs);
        assert!(looks.zip(burdens).all(|(now, left)| !wait.is_over(left, now)));
        assert!(wait.is_over(burden(1, 0), RELIEF_DEADLINE));
    }
}
