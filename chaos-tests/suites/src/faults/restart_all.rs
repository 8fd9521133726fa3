//! All nodes are killed at once, as in a power cut, and start again.

use crate::own_cluster::OwnCluster;

pub(super) async fn kill(own: &mut OwnCluster) {
    for node in &mut own.cluster.nodes {
        node.kill().await;
    }
}

pub(super) async fn start(own: &mut OwnCluster, environment: &[(&str, &str)]) -> anyhow::Result<()> {
    for node in &mut own.cluster.nodes {
        node.start(environment).await?;
    }
    Ok(())
}
