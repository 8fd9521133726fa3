//! A node that crashes at a named step between reading a click and archiving it. The fault arms the step, and load
//! brings the node there. Only debug builds have fail points (`proto/src/fault.rs`).

use crate::own_cluster::OwnCluster;

/// Every node reaches these steps under load. The number says at which visit it crashes.
const STEPS: [&str; 7] = [
    "shard.after_poll:20",
    "shard.after_fold:20",
    "checkpoint.before_propose:10",
    "checkpoint.after_commit:10",
    "raft.after_append:50",
    "raft.before_apply:50",
    "raft.after_apply:50",
];

pub(super) async fn inject(own: &mut OwnCluster, node: u64, draw: u64) -> anyhow::Result<()> {
    let step = STEPS[usize::try_from(draw % STEPS.len() as u64)?];
    own.cluster.node(node)?.restart(&[("CLICKTALLY_FAIL_AT", step)]).await
}

/// Also where the node did not get to the step: it must not crash later.
pub(super) async fn undo(own: &mut OwnCluster, node: u64) -> anyhow::Result<()> {
    own.cluster.node(node)?.restart(&[]).await
}
