//! A node of a former build stops in order, and starts again with this one. The others go on beside it.

use super::impossible::Impossible;
use crate::own_cluster::{OwnCluster, this_program};

/// The first node that runs a former build.
pub(super) fn next_node(own: &OwnCluster) -> anyhow::Result<u64> {
    let program = this_program()?;
    let former = own.cluster.nodes.iter().find(|node| node.binary() != program);
    Ok(former.ok_or_else(|| Impossible("every node runs this build".to_owned()))?.id)
}

/// Returns when the node has handed over its shards and ended.
pub(super) async fn inject(own: &mut OwnCluster, node: u64) -> anyhow::Result<()> {
    let node = own.cluster.node(node)?;
    node.stop().await?;
    node.set_binary(this_program()?);
    // So the cluster changes to the new commands and formats amid the faults.
    let config = std::fs::read_to_string(node.config())?;
    std::fs::write(node.config(), config.replacen("[cluster]\n", "[cluster]\nauto_finalize = true\n", 1))?;
    Ok(())
}
