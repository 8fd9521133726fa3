//! Decides which node leads which group. Pure: the live nodes and the leaders go in, and at most one hand-over comes
//! out.
//!
//! Every node runs it for the groups that it leads, because only a leader can hand over its group. Among the nodes that
//! have a possible successor, only the node that leads most groups acts, so that two nodes do not both hand a group to
//! a third. In the end a leader leads at most one group more than any other voter of its groups.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use clicktally_proto::identity::ids::NodeId;
use clicktally_proto::identity::shard_key::GroupId;

use crate::liveness::HeartbeatView;

/// Maximum number of entries that a successor may lag, which is some seconds of the Raft log. It must fetch them before
/// it can lead, and the group commits nothing meanwhile.
pub const BEHIND_MAX: u64 = 24;

#[derive(Debug, Clone, Copy)]
pub struct LeadershipRules {
    /// A node that has been silent for this long gets no group.
    pub lease: Duration,
    /// Groups are handed over for balance only after no leader has changed for this long. A stopping or draining node
    /// does not wait.
    pub settle: Duration,
}

/// What one node sees at one moment.
#[derive(Debug)]
pub struct LeadershipFacts<'a> {
    /// The node that decides.
    pub node: NodeId,
    pub heartbeats: &'a HeartbeatView,
    pub draining: &'a BTreeSet<NodeId>,
    /// Every group of the cluster.
    pub groups: &'a [GroupReign],
    /// For how long the deciding node has seen no group change its leader.
    pub settled_for: Duration,
}

/// The leader and the members of one group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupReign {
    pub group: GroupId,
    pub leader: Option<NodeId>,
    pub voters: BTreeSet<NodeId>,
    /// The members that do not vote, and so cannot lead.
    pub learners: BTreeSet<NodeId>,
    /// Whether a membership change is in progress. `voters` then holds both the old and the new voters.
    pub is_changing: bool,
    /// How many entries each other member lacks, if the deciding node leads the group. Members that are absent are
    /// unknown.
    pub behind: BTreeMap<NodeId, u64>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct HandOver {
    pub group: GroupId,
    pub to: NodeId,
}

impl LeadershipRules {
    pub fn decide(&self, facts: &LeadershipFacts<'_>) -> Option<HandOver> {
        let mut leads = self.leads_of_the_fit(facts);
        let is_leaving = facts.heartbeats.nodes.get(&facts.node).is_some_and(|own| own.heartbeat.is_leaving);
        let own: Vec<&GroupReign> = facts.groups.iter().filter(|reign| reign.leader == Some(facts.node)).collect();
        if is_leaving || facts.draining.contains(&facts.node) {
            leads.remove(&facts.node);
            return own.iter().find_map(|reign| hand_over(reign, &leads, usize::MAX));
        }
        if facts.settled_for < self.settle || facts.groups.iter().any(|reign| reign.leader.is_none()) {
            return None;
        }
        let leads_here = *leads.get(&facts.node)?;
        // The node that leads most groups hands over, if it can. The smallest id wins a tie.
        let comes_first = |node: NodeId, count: usize| (count, facts.node) > (leads_here, node);
        if leads.iter().any(|(&node, &count)| comes_first(node, count) && can_hand_over(facts, &leads, node)) {
            return None;
        }
        leads.remove(&facts.node);
        own.iter().find_map(|reign| hand_over(reign, &leads, leads_here.saturating_sub(1)))
    }

    /// The nodes that may lead more groups, with the number of groups that each leads now.
    fn leads_of_the_fit(&self, facts: &LeadershipFacts<'_>) -> BTreeMap<NodeId, usize> {
        let voters: BTreeSet<NodeId> = facts.groups.iter().flat_map(|reign| &reign.voters).copied().collect();
        let fit = facts.heartbeats.live(self.lease).filter(|(node, heartbeat)| {
            voters.contains(node) && !heartbeat.is_leaving && !facts.draining.contains(node)
        });
        let led_by = |node| facts.groups.iter().filter(|reign| reign.leader == Some(node)).count();
        fit.map(|(node, _)| (node, led_by(node))).collect()
    }
}

/// Whether a group of the node has a voter that leads fewer groups by two or more.
fn can_hand_over(facts: &LeadershipFacts<'_>, leads: &BTreeMap<NodeId, usize>, node: NodeId) -> bool {
    let leads_least = |reign: &GroupReign| reign.voters.iter().filter_map(|voter| leads.get(voter)).min().copied();
    let own = facts.groups.iter().filter(|reign| reign.leader == Some(node));
    own.filter_map(leads_least).any(|least| leads.get(&node).is_some_and(|count| least + 1 < *count))
}

/// Hands the group to the able voter that leads the fewest groups, if it leads fewer than `below`.
fn hand_over(reign: &GroupReign, leads: &BTreeMap<NodeId, usize>, below: usize) -> Option<HandOver> {
    let is_able = |node: &NodeId| {
        reign.voters.contains(node) && reign.behind.get(node).is_some_and(|behind| *behind <= BEHIND_MAX)
    };
    let heirs = leads.iter().filter(|(node, count)| is_able(node) && **count < below);
    let (&to, _) = heirs.min_by_key(|(node, count)| (**count, **node))?;
    debug_assert_ne!(Some(to), reign.leader, "a leader hands its group to another node");
    Some(HandOver { group: reign.group, to })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::liveness::{HeardNode, Heartbeat};

    const RULES: LeadershipRules = LeadershipRules { lease: Duration::from_secs(1), settle: Duration::from_secs(5) };

    #[derive(Debug, Clone, Copy)]
    struct Node {
        is_silent: bool,
        is_leaving: bool,
        is_draining: bool,
        is_behind: bool,
    }

    impl Node {
        const GOOD: Node = Node { is_silent: false, is_leaving: false, is_draining: false, is_behind: false };

        fn may_lead_more(self) -> bool {
            !(self.is_silent || self.is_leaving || self.is_draining || self.is_behind)
        }
    }

    struct World {
        nodes: BTreeMap<NodeId, Node>,
        leaders: Vec<Option<NodeId>>,
        /// The voters of the first groups. In the others every node votes.
        voters: Vec<BTreeSet<NodeId>>,
        settled_for: Duration,
    }

    impl World {
        fn new(nodes: &[Node], leaders: &[NodeId]) -> World {
            let nodes = (1..).zip(nodes.iter().copied()).collect();
            let leaders = leaders.iter().copied().map(Some).collect();
            World { nodes, leaders, voters: Vec::new(), settled_for: RULES.settle }
        }

        fn decide(&self, node: NodeId) -> Option<HandOver> {
            let heard = |(&node, is): (&NodeId, &Node)| {
                let heartbeat = Heartbeat {
                    node,
                    incarnation: 1,
                    accepts_shards: true,
                    is_leaving: is.is_leaving,
                    threads: 1,
                    loads: Vec::new(),
                };
                (node, HeardNode { silent_for: RULES.lease * u32::from(is.is_silent), heartbeat })
            };
            let heartbeats =
                HeartbeatView { nodes: self.nodes.iter().map(heard).collect(), ..HeartbeatView::default() };
            let draining = self.nodes.iter().filter(|(_, is)| is.is_draining).map(|(&node, _)| node).collect();
            let lag = |(&node, is): (&NodeId, &Node)| (node, u64::from(is.is_behind) * (BEHIND_MAX + 1));
            let reign = |(group, &leader): (u16, &Option<NodeId>)| GroupReign {
                group: GroupId(group),
                leader,
                voters: self.voters_of(group.into()),
                learners: BTreeSet::new(),
                is_changing: false,
                behind: self.nodes.iter().map(lag).collect(),
            };
            let groups: Vec<GroupReign> = (0..).zip(&self.leaders).map(reign).collect();
            let facts = LeadershipFacts {
                node,
                heartbeats: &heartbeats,
                draining: &draining,
                groups: &groups,
                settled_for: self.settled_for,
            };
            RULES.decide(&facts)
        }

        /// Asks every node in turn until no node has anything to hand over. Returns the hand-overs.
        fn settle(&mut self) -> Vec<HandOver> {
            let mut done = Vec::new();
            for _ in 0..1_000 {
                let decided: Vec<HandOver> = self.nodes.keys().filter_map(|&node| self.decide(node)).collect();
                let Some(&first) = decided.first() else { return done };
                self.leaders[usize::from(first.group.0)] = Some(first.to);
                done.push(first);
            }
            panic!("leadership does not settle: {:?}", self.leaders);
        }

        fn voters_of(&self, group: usize) -> BTreeSet<NodeId> {
            self.voters.get(group).cloned().unwrap_or_else(|| self.nodes.keys().copied().collect())
        }

        fn led_by(&self, node: NodeId) -> usize {
            self.leaders.iter().filter(|leader| **leader == Some(node)).count()
        }
    }

    #[test]
    fn leaders_spread_evenly_and_then_stay() {
        let mut world = World::new(&[Node::GOOD; 3], &[1, 1, 1, 1]);
        assert_eq!(world.settle().len(), 2);
        assert_eq!([1, 2, 3].map(|node| world.led_by(node)), [2, 1, 1]);
        assert!(World::new(&[Node::GOOD; 3], &[2]).settle().is_empty(), "one group has one leader");
    }

    #[test]
    fn nothing_is_balanced_before_leaders_have_settled_but_a_leaving_node_goes_at_once() {
        let mut world = World::new(&[Node::GOOD; 3], &[1, 1, 1]);
        world.settled_for = Duration::ZERO;
        assert!(world.settle().is_empty());
        world.nodes.insert(1, Node { is_leaving: true, ..Node::GOOD });
        assert_eq!(world.settle().len(), 3);
        assert_eq!(world.led_by(1), 0);
    }

    #[test]
    fn a_group_without_a_leader_is_an_election_to_wait_for() {
        let mut world = World::new(&[Node::GOOD; 2], &[1, 1, 1]);
        world.leaders.push(None);
        assert!(world.settle().is_empty());
    }

    #[test]
    fn two_nodes_that_lead_as_much_do_not_both_hand_over() {
        let world = World::new(&[Node::GOOD; 3], &[1, 1, 2, 2]);
        assert!(world.decide(1).is_some());
        assert_eq!(world.decide(2), None);
    }

    #[test]
    fn a_node_that_leads_most_and_has_no_heir_does_not_hold_up_the_others() {
        let mut world = World::new(&[Node::GOOD; 5], &[1, 1, 1, 2, 2, 3, 3]);
        world.voters =
            [[1, 2, 3]; 3].into_iter().chain([[2, 4, 5]; 2]).chain([[3, 4, 5]; 2]).map(BTreeSet::from).collect();
        assert_eq!(world.decide(1), None);
        world.settle();
        for (group, leader) in world.leaders.iter().enumerate() {
            let leader = leader.unwrap();
            let mut voters = world.voters_of(group).into_iter();
            assert!(voters.all(|voter| world.led_by(leader) <= world.led_by(voter) + 1), "{:?}", world.leaders);
        }
    }

    fn any_node() -> impl Strategy<Value = Node> {
        let rarely = || proptest::bool::weighted(0.2);
        (rarely(), rarely(), rarely(), rarely()).prop_map(|(is_silent, is_leaving, is_draining, is_behind)| Node {
            is_silent,
            is_leaving,
            is_draining,
            is_behind,
        })
    }

    proptest! {
        #[test]
        fn hand_overs_end_even_and_never_go_to_a_node_that_should_not_lead(
            nodes in proptest::collection::vec(any_node(), 1..7),
            leaders in proptest::collection::vec(1_u64..7, 1..12),
        ) {
            let count = nodes.len() as u64;
            let leaders: Vec<NodeId> = leaders.into_iter().map(|leader| 1 + leader % count).collect();
            let mut world = World::new(&nodes, &leaders);
            for hand_over in world.settle() {
                prop_assert!(world.nodes[&hand_over.to].may_lead_more(), "{hand_over:?}");
            }
            let able: Vec<NodeId> = world.nodes.iter().filter(|(_, is)| is.may_lead_more()).map(|(&node, _)| node).collect();
            for (&node, is) in world.nodes.iter().filter(|(_, is)| !is.is_silent) {
                if !able.is_empty() && (is.is_leaving || is.is_draining) {
                    prop_assert_eq!(world.led_by(node), 0);
                }
                let least = able.iter().map(|&able| world.led_by(able)).min().unwrap_or(usize::MAX);
                prop_assert!(world.led_by(node) <= least.saturating_add(1), "{:?}", world.leaders);
            }
        }
    }
}
