//! A node that crashes at a named step between reading a click and archiving it. The fault arms the step, and load
//! brings the node there. Only debug builds have fail points (`proto/src/fault.rs`).

use crate::eventually::eventually;
use crate::own_cluster::{NODE_DEADLINE, OwnCluster};

const FAIL_AT: &str = "CLICKTALLY_FAIL_AT";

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

/// Only the node that has the duty reaches one of these.
const WRITERS_STEPS: [&str; 6] = [
    "sink.after_publish",
    "writer.before_commit",
    "writer.after_commit",
    "archive.after_upload",
    "archive.after_manifest",
    "snapshot.after_write",
];

/// Arms all nodes with one step after the other, and each time waits for a crash. Leaves all nodes down.
pub(super) async fn crash_writers(own: &mut OwnCluster) -> anyhow::Result<()> {
    for step in WRITERS_STEPS {
        own.cluster.kill().await;
        own.cluster.start_nodes(&[(FAIL_AT, step)]).await?;
        let has_crashed = async || own.cluster.nodes.iter().find(|node| !node.is_running()).map(drop).ok_or("all run");
        if let Err(error) = eventually(&format!("a node crashes at {step}"), NODE_DEADLINE, has_crashed).await {
            own.cluster.kill().await;
            own.cluster.start_nodes(&[]).await?;
            return Err(error);
        }
    }
    own.cluster.kill().await;
    Ok(())
}

pub(super) async fn inject(own: &mut OwnCluster, node: u64, draw: u64) -> anyhow::Result<()> {
    let step = STEPS[usize::try_from(draw % STEPS.len() as u64)?];
    own.cluster.node(node)?.restart(&[(FAIL_AT, step)]).await
}

/// Also where the node did not get to the step: it must not crash later.
pub(super) async fn undo(own: &mut OwnCluster, node: u64) -> anyhow::Result<()> {
    own.cluster.node(node)?.restart(&[]).await
}
