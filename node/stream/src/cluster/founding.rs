//! Gives a new cluster its id: the first one that some node has drawn, in every group.
//!
//! Reads and writes replicated state. On restart: a cluster that has an id keeps it.

use std::sync::Arc;
use std::time::Duration;

use clicktally_proto::command::Command;
use clicktally_proto::identity::cluster_id::ClusterId;
use clicktally_raft_store::group::Group;
use clicktally_runtime::retry;
use clicktally_state::group_state::GroupState;
use tokio::sync::watch;

/// How often a node looks. Every founder must have joined before the id is accepted.
const ROUND: Duration = Duration::from_millis(250);

/// Runs on every node until each group has the cluster's id. `drawn`: proposed if the cluster has none.
pub async fn found(groups: Arc<[Group]>, drawn: ClusterId, mut stop: watch::Receiver<bool>) {
    loop {
        let kept = groups.first().and_then(|group| group.read(GroupState::cluster_id));
        let unnamed = groups.iter().filter(|group| group.read(GroupState::cluster_id).is_none());
        let mut is_founded = true;
        for group in unnamed {
            is_founded = false;
            // The other groups follow group 0, so that two nodes cannot give them two ids.
            let cluster = kept.or((group.id().0 == 0).then_some(drawn));
            let Some(cluster) = cluster.filter(|_| group.is_leader()) else { continue };
            match group.propose(&Command::FoundCluster { cluster }).await {
                Ok(outcome) => tracing::debug!(group = group.id().0, %cluster, ?outcome, "the cluster's id"),
                Err(error) => tracing::debug!(group = group.id().0, %error, "the cluster has no id yet"),
            }
        }
        if is_founded || retry::pause(ROUND, &mut stop).await.is_none() {
            return;
        }
    }
}
