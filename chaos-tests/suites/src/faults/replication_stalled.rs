//! A follower of the raw log freezes. The high watermark stalls until Kafka has dropped it from the in-sync replicas.

use super::leader_moved;
use crate::own_cluster::OwnCluster;

pub(super) async fn inject(own: &mut OwnCluster) -> anyhow::Result<()> {
    leader_moved::add_broker(own, &[1, 2]).await?;
    own.second_broker.iter().for_each(|follower| follower.pause());
    Ok(())
}

pub(super) async fn undo(own: &mut OwnCluster) -> anyhow::Result<()> {
    own.second_broker.iter().for_each(|follower| follower.resume());
    leader_moved::undo(own).await
}
