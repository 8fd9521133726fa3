//! Gives every group of a new cluster the same id: the first random id that group 0 commits. Also chooses the format of
//! report rows: final blocks, or every revision.
//!
//! Reads and writes replicated state. Promises: a new cluster has its form before its id, which publishers wait for.
//! On restart: a cluster keeps its id, and its form unless this node's configuration names another.

use std::sync::Arc;
use std::time::Duration;

use clicktally_proto::command::{Command, Outcome};
use clicktally_proto::counts::window_block::ReportRows;
use clicktally_proto::identity::cluster_id::ClusterId;
use clicktally_raft_store::group::Group;
use clicktally_runtime::retry;
use clicktally_state::group_state::GroupState;
use tokio::sync::watch;

/// How often a node checks the groups.
const ROUND: Duration = Duration::from_millis(250);

/// Runs on every node until each group has the cluster's id, and the form that `rows` names. `drawn`: proposed if the
/// cluster has no id.
#[clicktally_proto::boxed]
pub async fn found(groups: Arc<[Group]>, drawn: ClusterId, rows: ReportRows, mut stop: watch::Receiver<bool>) {
    if name(&groups, drawn, rows, &mut stop).await.is_some() && choose_form(&groups, rows, &mut stop).await.is_some() {
        let in_blocks = groups.iter().all(|group| group.read(GroupState::publishes_blocks));
        tracing::info!(rows = if in_blocks { "final_blocks" } else { "every_revision" }, "the form of window_counts");
    }
}

/// Returns `None` if the node stops first.
async fn name(groups: &[Group], drawn: ClusterId, rows: ReportRows, stop: &mut watch::Receiver<bool>) -> Option<()> {
    loop {
        let kept = groups.first().and_then(|group| group.read(GroupState::cluster_id));
        let begins_with_blocks = match kept {
            _ if rows == ReportRows::EveryRevision => false,
            Some(_) => groups.first().is_some_and(|group| group.read(GroupState::publishes_blocks)),
            None => groups.iter().all(|group| group.read(GroupState::awaits_cluster_id)),
        };
        let unnamed = groups.iter().filter(|group| group.read(GroupState::cluster_id).is_none());
        let mut is_founded = true;
        for group in unnamed {
            is_founded = false;
            // The other groups follow group 0, so that two nodes cannot give them two ids.
            let cluster = kept.or((group.id().0 == 0).then_some(drawn));
            let Some(cluster) = cluster.filter(|_| group.is_leader()) else { continue };
            if begins_with_blocks && !set_blocks(group, true).await {
                continue;
            }
            match group.propose(&Command::FoundCluster { cluster }).await {
                Ok(outcome) => tracing::debug!(group = group.id().0, %cluster, ?outcome, "the cluster's id"),
                Err(error) => tracing::debug!(group = group.id().0, %error, "the cluster has no id yet"),
            }
        }
        if is_founded {
            return Some(());
        }
        retry::pause(ROUND, stop).await?;
    }
}

/// Sets the configured format of report rows. A node does this once per start, so nodes that disagree do not keep
/// switching it: the last node to start decides. Returns `None` if the node stops first.
async fn choose_form(groups: &[Group], rows: ReportRows, stop: &mut watch::Receiver<bool>) -> Option<()> {
    let is_on = match rows {
        ReportRows::Auto => return Some(()),
        ReportRows::EveryRevision => false,
        ReportRows::FinalBlocks => true,
    };
    for group in groups {
        while group.read(GroupState::publishes_blocks) != is_on {
            if set_blocks(group, is_on).await {
                break;
            }
            retry::pause(ROUND, stop).await?;
        }
    }
    Some(())
}

/// Returns whether the group has that form now.
async fn set_blocks(group: &Group, is_on: bool) -> bool {
    let outcome = group.propose(&Command::PublishBlocks { is_on }).await;
    tracing::debug!(group = group.id().0, is_on, ?outcome, "the form of report rows");
    matches!(outcome, Ok(Outcome::Done | Outcome::AlreadyApplied))
}
