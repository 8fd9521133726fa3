//! A node stops in order, and starts again with the other build. The others go on beside it.
//!
//! The first step upgrades a canary, and the second rolls it back. Then all nodes are upgraded for good.

use std::path::PathBuf;

use super::impossible::Impossible;
use crate::own_cluster::{OwnCluster, this_program};

const ROLLBACK_STEP: u32 = 1;

/// The first node that does not run the build of the next step.
pub(super) fn next_node(own: &OwnCluster) -> anyhow::Result<u64> {
    let program = next_program(own)?;
    let other = own.cluster.nodes.iter().find(|node| node.binary() != program);
    Ok(other.ok_or_else(|| Impossible("every node runs this build".to_owned()))?.id)
}

fn next_program(own: &OwnCluster) -> anyhow::Result<PathBuf> {
    if own.upgrade_steps == ROLLBACK_STEP { Ok(own.first_program.clone()) } else { this_program() }
}

/// Returns when the node has handed over its shards and ended.
pub(super) async fn inject(own: &mut OwnCluster, node: u64) -> anyhow::Result<()> {
    let program = next_program(own)?;
    let is_for_good = own.upgrade_steps > ROLLBACK_STEP;
    own.upgrade_steps += 1;
    let node = own.cluster.node(node)?;
    node.stop().await?;
    node.set_binary(program);
    if is_for_good {
        // So the cluster changes to the new commands and formats amid the faults.
        let config = std::fs::read_to_string(node.config())?;
        std::fs::write(node.config(), config.replacen("[cluster]\n", "[cluster]\nauto_finalize = true\n", 1))?;
    }
    Ok(())
}
