//! The producer of a node fails for good, again and again. The node starts again behind a [`BrokerLink`] for it.

use crate::broker_link::BrokerLink;
use crate::eventually::eventually;
use crate::own_cluster::{NODE_DEADLINE, OwnCluster};

/// Returns when a producer has failed, and its successor has written and was refused too.
pub(super) async fn inject(own: &mut OwnCluster, node: u64) -> anyhow::Result<()> {
    let link = BrokerLink::open(&own.services.kafka).await?;
    own.cluster.node(node)?.stop().await?;
    let failed = async {
        own.start_again(node, &[("CLICKTALLY_LOG__BROKERS", &link.address())]).await?;
        let has_gone_on = async || (link.refusals() >= 2).then_some(()).ok_or("it writes nothing");
        eventually("the node writes on after a refusal", NODE_DEADLINE, has_gone_on).await?;
        own.cluster.node(node)?.until_logged("the Kafka producer failed permanently").await
    };
    let failed = failed.await;
    own.broker_link = Some(link);
    if failed.is_err() {
        undo(own, node).await?;
    }
    failed
}

pub(super) async fn undo(own: &mut OwnCluster, node: u64) -> anyhow::Result<()> {
    own.cluster.node(node)?.stop().await?;
    own.broker_link = None;
    own.start_again(node, &[]).await
}
