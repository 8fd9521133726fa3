//! What the replicas of a node know about regions.

use clicktally_proto::region::RegionProgress;
use clicktally_state::group_state::GroupState;

use crate::group::Group;

/// Over all groups of the cluster, in the order of the regions' names.
pub fn progress<'a>(groups: impl IntoIterator<Item = &'a Group>) -> Vec<RegionProgress> {
    let known: Vec<_> = groups.into_iter().map(|group| group.read(GroupState::regions)).collect();
    RegionProgress::of_groups(&known)
}
