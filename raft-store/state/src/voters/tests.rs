use proptest::prelude::*;

use super::*;
use crate::liveness::{HeardNode, Heartbeat};

const LEASE: Duration = Duration::from_secs(1);
const SETTLE: Duration = Duration::from_secs(5);

#[derive(Debug, Clone, Copy, Default)]
struct Node {
    /// How long the node has been silent, in leases.
    silent_for: u32,
    is_leaving: bool,
    is_draining: bool,
    is_behind: bool,
}

const GOOD: Node = Node { silent_for: 0, is_leaving: false, is_draining: false, is_behind: false };
const DEAD: Node = Node { silent_for: DEAD_AFTER_LEASES, ..GOOD };

/// All leaders decide at the same moment from the same facts: the hardest case for an even spread.
#[derive(Debug, Clone)]
struct World {
    nodes: BTreeMap<NodeId, Node>,
    groups: Vec<GroupReign>,
    wanted: usize,
    settled_for: Duration,
    listening_for: Duration,
}

impl World {
    /// Every node votes in every group, as when the cluster was founded. Each group is led by a living node that
    /// stays, if there is one.
    fn founded(nodes: &[Node], groups: u16, wanted: usize) -> World {
        let nodes: BTreeMap<NodeId, Node> = (1..).zip(nodes.iter().copied()).collect();
        let voters: BTreeSet<NodeId> = nodes.keys().copied().collect();
        let mut world =
            World { nodes, groups: Vec::new(), wanted, settled_for: SETTLE, listening_for: LEASE * DEAD_AFTER_LEASES };
        world.groups = (0..groups)
            .map(|group| GroupReign {
                group: GroupId(group),
                leader: world.elect(group, &voters),
                voters: voters.clone(),
                learners: BTreeSet::new(),
                is_changing: false,
                behind: BTreeMap::new(),
            })
            .collect();
        world
    }

    fn is_live(&self, node: NodeId) -> bool {
        self.nodes[&node].silent_for == 0
    }

    fn has_majority(&self, voters: &BTreeSet<NodeId>) -> bool {
        voters.iter().filter(|voter| self.is_live(**voter)).count() > voters.len() / 2
    }

    fn elect(&self, group: u16, voters: &BTreeSet<NodeId>) -> Option<NodeId> {
        let is_going = |node: &NodeId| self.nodes[node].is_leaving || self.nodes[node].is_draining;
        let mut live: Vec<NodeId> = voters.iter().copied().filter(|voter| self.is_live(*voter)).collect();
        live.sort_by_key(is_going);
        let staying = live.iter().filter(|node| !is_going(node)).count().max(1);
        self.has_majority(voters).then(|| live[usize::from(group) % staying])
    }

    fn decide(&self, node: NodeId) -> Vec<(GroupId, VoterChange)> {
        let heard = |(&node, is): (&NodeId, &Node)| {
            let heartbeat = Heartbeat {
                node,
                incarnation: 1,
                accepts_shards: true,
                is_leaving: is.is_leaving,
                threads: 1,
                loads: Vec::new(),
            };
            (node, HeardNode { silent_for: LEASE * is.silent_for, heartbeat })
        };
        let heartbeats = HeartbeatView {
            listening_for: self.listening_for,
            nodes: self.nodes.iter().map(heard).collect(),
            ..HeartbeatView::default()
        };
        let lag = |(&node, is): (&NodeId, &Node)| (node, u64::from(is.is_behind) * (BEHIND_MAX + 1));
        let behind: BTreeMap<NodeId, u64> = self.nodes.iter().map(lag).collect();
        let groups = self.groups.iter().cloned().map(|reign| GroupReign { behind: behind.clone(), ..reign });
        let rules = VoterRules { wanted: self.wanted, lease: LEASE, settle: SETTLE };
        rules.decide(&VoterFacts {
            node,
            heartbeats: &heartbeats,
            registered: &self.nodes.keys().copied().collect(),
            draining: &self.nodes.iter().filter(|(_, is)| is.is_draining).map(|(&node, _)| node).collect(),
            groups: &groups.collect::<Vec<_>>(),
            settled_for: self.settled_for,
        })
    }

    /// Lets every leader decide once, and applies the changes.
    fn step(&mut self) -> Vec<(GroupId, VoterChange)> {
        let decided: Vec<_> = self.nodes.keys().flat_map(|&node| self.decide(node)).collect();
        for &(group, change) in &decided {
            let voters = change.of(&self.groups[usize::from(group.0)].voters);
            assert!(self.has_majority(&voters), "{change:?} stops group {}", group.0);
            let learners = self.nodes.keys().copied().filter(|node| !voters.contains(node)).collect();
            let reign = &mut self.groups[usize::from(group.0)];
            assert!(reign.leader.is_some_and(|leader| voters.contains(&leader)), "{change:?}: a leader votes");
            (reign.voters, reign.learners) = (voters, learners);
        }
        decided
    }

    fn settle(&mut self) -> Vec<VoterChange> {
        let mut done = Vec::new();
        for _ in 0..1_000 {
            let decided = self.step();
            if decided.is_empty() {
                return done;
            }
            done.extend(decided.into_iter().map(|(_, change)| change));
        }
        panic!("the voters do not settle: {:?}", self.groups);
    }

    fn voters(&self, group: usize) -> Vec<NodeId> {
        self.groups[group].voters.iter().copied().collect()
    }

    fn votes(&self, node: NodeId) -> usize {
        self.groups.iter().filter(|reign| reign.voters.contains(&node)).count()
    }
}

#[test]
fn a_cluster_of_three_never_changes_its_voters() {
    for node in [GOOD, DEAD, Node { is_leaving: true, ..GOOD }, Node { is_draining: true, ..GOOD }] {
        assert_eq!(World::founded(&[GOOD, GOOD, node], 4, 3).settle(), []);
    }
}

#[test]
fn founders_keep_as_many_votes_as_wanted_spread_evenly() {
    let mut world = World::founded(&[GOOD; 12], 8, 3);
    world.settle();
    assert!(world.groups.iter().all(|reign| reign.voters.len() == 3));
    assert!(world.nodes.keys().all(|node| world.votes(*node) == 2), "24 votes on 12 nodes: {:?}", world.groups);
    let mut five = World::founded(&[GOOD; 6], 1, 5);
    five.settle();
    assert_eq!(five.voters(0).len(), 5);
}

#[test]
fn a_dead_voter_is_replaced_and_gets_no_vote_back_when_it_returns() {
    let mut world = World::founded(&[GOOD; 5], 1, 3);
    world.settle();
    assert_eq!(world.voters(0), [1, 2, 3]);
    world.nodes.insert(2, Node { silent_for: DEAD_AFTER_LEASES - 1, ..GOOD });
    assert_eq!(world.settle(), [], "a restart may be as long");
    world.nodes.insert(2, DEAD);
    assert_eq!(world.settle(), [VoterChange::Replace { old: 2, new: 4 }]);
    world.nodes.insert(3, DEAD);
    assert_eq!(world.settle(), [VoterChange::Replace { old: 3, new: 5 }]);
    world.nodes.extend([(2, GOOD), (3, GOOD)]);
    assert_eq!(world.settle(), []);
}

#[test]
fn silence_means_nothing_to_a_node_that_has_not_listened() {
    let mut world = World::founded(&[GOOD; 5], 1, 3);
    world.settle();
    world.nodes.insert(2, DEAD);
    world.listening_for = LEASE * (DEAD_AFTER_LEASES - 1);
    assert_eq!(world.settle(), []);
}

#[test]
fn a_node_that_goes_is_replaced_at_once_by_one_that_stays_and_has_caught_up() {
    for going in [Node { is_leaving: true, ..GOOD }, Node { is_draining: true, ..GOOD }] {
        let mut world = World::founded(&[GOOD; 5], 1, 3);
        world.settle();
        world.settled_for = Duration::ZERO;
        world.nodes.extend([(3, going), (4, Node { is_behind: true, ..GOOD })]);
        assert_eq!(world.settle(), [VoterChange::Replace { old: 3, new: 5 }]);
        world.nodes.insert(2, going);
        assert_eq!(world.settle(), [], "no other node has caught up");
    }
}

#[test]
fn a_dead_voter_is_replaced_even_by_a_node_that_drains() {
    let mut world = World::founded(&[GOOD; 4], 1, 3);
    world.settle();
    world.nodes.extend([(3, DEAD), (4, Node { is_draining: true, ..GOOD })]);
    assert_eq!(world.settle(), [VoterChange::Replace { old: 3, new: 4 }]);
    world.nodes.insert(3, GOOD);
    assert_eq!(world.settle(), [VoterChange::Replace { old: 4, new: 3 }]);
}

#[test]
fn a_new_node_votes_only_where_a_vote_is_missing() {
    let mut world = World::founded(&[GOOD; 3], 1, 3);
    world.nodes.insert(4, GOOD);
    world.groups[0].learners.insert(4);
    assert_eq!(world.settle(), []);
    world.groups[0].voters.remove(&2);
    world.nodes.remove(&2);
    assert_eq!(world.settle(), [VoterChange::Promote(4)]);
}

#[test]
fn an_interrupted_change_is_finished_before_another_begins() {
    let mut world = World::founded(&[GOOD; 5], 1, 3);
    world.groups[0].is_changing = true;
    assert_eq!(world.decide(1), [(GroupId(0), VoterChange::Finish)]);
    world.settled_for = LEASE / 2;
    assert_eq!(world.decide(1), [], "an operator's change may be under way");
}

#[test]
fn a_node_owes_its_vote_only_if_another_could_take_it() {
    let mut world = World::founded(&[GOOD; 4], 1, 3);
    world.settle();
    let heard = |live: &[NodeId]| {
        let heartbeat = |&node: &NodeId| Heartbeat {
            node,
            incarnation: 1,
            accepts_shards: true,
            is_leaving: false,
            threads: 1,
            loads: Vec::new(),
        };
        let heard = |node: &NodeId| (*node, HeardNode { silent_for: Duration::ZERO, heartbeat: heartbeat(node) });
        HeartbeatView { nodes: live.iter().map(heard).collect(), ..HeartbeatView::default() }
    };
    let owes = |node, live: &[NodeId], draining: &[NodeId]| {
        owes_vote(&world.groups[0], node, &heard(live), &draining.iter().copied().collect(), LEASE)
    };
    assert!(owes(3, &[1, 2, 3, 4], &[3]));
    assert!(!owes(4, &[1, 2, 3, 4], &[4]), "it has no vote");
    assert!(!owes(3, &[1, 2, 3], &[3]), "the learner is silent");
    assert!(!owes(3, &[1, 2, 3, 4], &[3, 4]), "the learner drains");
}

fn any_node() -> impl Strategy<Value = Node> {
    let rarely = || proptest::bool::weighted(0.15);
    let silent_for = prop_oneof![6 => Just(0), 1 => Just(1), 1 => Just(DEAD_AFTER_LEASES)];
    (silent_for, rarely(), rarely(), rarely()).prop_map(|(silent_for, is_leaving, is_draining, is_behind)| Node {
        silent_for,
        is_leaving,
        is_draining,
        is_behind,
    })
}

proptest! {
    /// [`World::step`] also asserts that no change stops a group, and that no leader loses its vote.
    #[test]
    fn voters_settle_with_the_wanted_number_the_best_nodes_and_an_even_spread(
        nodes in proptest::collection::vec(any_node(), 1..10),
        later in proptest::collection::vec(any_node(), 10),
        groups in 1_u16..7,
        wanted in prop_oneof![Just(3_usize), Just(5)],
    ) {
        let mut world = World::founded(&vec![GOOD; nodes.len()], groups, wanted);
        world.settle();
        // Run two rounds of failures, because the second starts from the voters that the first has changed.
        for fate in [nodes.clone(), later] {
            world.nodes = (1..).zip(fate.into_iter().take(nodes.len())).collect();
            for group in 0..groups {
                let reign = &world.groups[usize::from(group)];
                let leader = world.elect(group, &reign.voters);
                world.groups[usize::from(group)].leader = leader;
            }
            world.settle();
            let rank = |node: &NodeId| {
                let is = world.nodes[node];
                if is.silent_for >= DEAD_AFTER_LEASES { 0 } else { 2 - u8::from(is.is_leaving || is.is_draining) }
            };
            let may_vote = |node: &NodeId| {
                let is = world.nodes[node];
                is.silent_for == 0 && !is.is_leaving && !is.is_behind
            };
            for reign in world.groups.iter().filter(|reign| reign.leader.is_some()) {
                prop_assert!(reign.voters.len() <= wanted);
                let best = reign.learners.iter().filter(|learner| may_vote(learner)).map(rank).max().unwrap_or(0);
                prop_assert!(reign.voters.len() == wanted || best < 2, "{reign:?}");
                for voter in reign.voters.iter().filter(|voter| reign.leader != Some(**voter)) {
                    prop_assert!(rank(voter) >= best, "{voter} should be replaced: {reign:?}, {:?}", world.nodes);
                    // A learner that lags holds up the spread until it has caught up.
                    let able = reign.learners.iter().filter(|learner| may_vote(learner) && rank(learner) == 2);
                    let least = able.map(|learner| world.votes(*learner)).min().unwrap_or(usize::MAX - 2);
                    let is_lagging = world.nodes.values().any(|is| is.is_behind);
                    prop_assert!(is_lagging || world.votes(*voter) < least + 2, "{:?}", world.groups);
                }
            }
        }
    }
}
