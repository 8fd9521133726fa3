//! The size of a seed's cluster: drawn before anything else.

use std::fmt;

use clicktally_proto::identity::ids::{CampaignId, NodeId};
use clicktally_proto::identity::shard_key::{GroupId, Partitioner};

use crate::edition::{Edition, Story};

/// This many of a thousand seeds have five nodes, and this many two groups. Both cost time; three nodes and one group
/// show most.
const FIVE_NODES: u64 = 350;
const TWO_GROUPS: u64 = 350;
/// This many of a thousand seeds with two groups get two more.
const FOUR_GROUPS: u64 = 250;
/// In this many of a thousand clusters of five nodes, three of them vote. In the others all do.
const THREE_VOTERS: u64 = 800;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Shape {
    nodes: u64,
    groups: u16,
    /// How many nodes vote in each group.
    voters: u64,
}

impl Shape {
    pub fn draw(story: Story) -> Shape {
        let mut random = story.seed.stream("shape");
        let nodes = if random.permille(FIVE_NODES) { 5 } else { 3 };
        let groups = match random.permille(TWO_GROUPS) {
            false => 1,
            true if story.edition >= Edition::FOUR_GROUPS && random.permille(FOUR_GROUPS) => 4,
            true => 2,
        };
        let has_learners =
            story.edition >= Edition::OPERATOR && nodes == 5 && story.seed.stream("voters").permille(THREE_VOTERS);
        Shape { nodes, groups, voters: if has_learners { 3 } else { nodes } }
    }

    pub(super) fn nodes(self) -> impl Iterator<Item = NodeId> {
        1..=self.nodes
    }

    pub(super) fn groups(self) -> impl Iterator<Item = GroupId> {
        (0..self.groups).map(GroupId)
    }

    pub(super) fn group_count(self) -> u16 {
        self.groups
    }

    pub(super) fn partitioner(self) -> Partitioner {
        Partitioner::new(self.groups)
    }

    /// The first campaign from `first` on that belongs to the group.
    pub(super) fn campaign_of(self, group: GroupId, first: CampaignId) -> CampaignId {
        (first..).find(|campaign| self.partitioner().group(*campaign) == group).unwrap_or(first)
    }

    pub(super) fn voters(self) -> usize {
        usize::try_from(self.voters).unwrap_or(0)
    }

    pub(super) fn has_learners(self) -> bool {
        self.voters < self.nodes
    }

    /// This many nodes may lose their disks or be away, and the rest still decides. All of them may be voters.
    pub(super) fn minority(self) -> usize {
        (self.voters() - 1) / 2
    }
}

impl fmt::Display for Shape {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} nodes, groups: {}", self.nodes, self.groups)?;
        if self.has_learners() { write!(f, ", voters: {}", self.voters) } else { Ok(()) }
    }
}
