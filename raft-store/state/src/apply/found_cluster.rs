//! Sets the cluster id, which distinguishes this cluster from others that were founded on the same machines.

use clicktally_proto::command::{Outcome, Rejection};
use clicktally_proto::identity::cluster_id::ClusterId;

use crate::group_state::GroupState;

impl GroupState {
    /// The first proposed cluster id wins, because several nodes may propose one at the same time.
    pub(super) fn found_cluster(&mut self, cluster: ClusterId) -> Result<Outcome, Rejection> {
        match self.cluster_id {
            None => {
                self.cluster_id = Some(cluster);
                Ok(Outcome::Done)
            }
            Some(kept) if kept == cluster => Ok(Outcome::AlreadyApplied),
            Some(kept) => Err(Rejection::OtherCluster(kept)),
        }
    }
}

#[cfg(test)]
mod tests {
    use clicktally_proto::identity::shard_key::GroupId;

    use super::*;

    #[test]
    fn a_cluster_keeps_its_first_id_whichever_proposer_comes_first() {
        for (first, second) in [(ClusterId([1; 16]), ClusterId([2; 16])), (ClusterId([2; 16]), ClusterId([1; 16]))] {
            let mut state = GroupState::new(GroupId(0));
            assert_eq!(state.cluster_id(), None);
            assert_eq!(state.found_cluster(first), Ok(Outcome::Done));
            assert_eq!(state.found_cluster(first), Ok(Outcome::AlreadyApplied));
            assert_eq!(state.found_cluster(second), Err(Rejection::OtherCluster(first)));
            assert_eq!(state.cluster_id(), Some(first));
        }
    }
}
