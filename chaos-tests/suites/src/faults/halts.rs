//! Waits for what nodes say of their halted parts.

use clicktally_proto::clock::{Clock, SystemClock};

use crate::eventually::eventually;
use crate::observer::halted_parts;
use crate::own_cluster::{NODE_DEADLINE, OwnCluster};
use crate::recovery::elapsed_ms;

/// Some node must report this part, such as `shard 3`. The time until then is measured.
pub(super) async fn until_reported(own: &mut OwnCluster, part: &str) -> anyhow::Result<()> {
    let since = SystemClock.monotonic();
    eventually(&format!("a node reports that {part} has halted"), NODE_DEADLINE, async || {
        let halted = halted_parts(&own.cluster.client).await;
        halted.iter().any(|found| found == part).then_some(()).ok_or_else(|| format!("they report {halted:?}"))
    })
    .await?;
    own.halts_noticed_ms.push(elapsed_ms(since));
    Ok(())
}

pub(super) async fn until_all_work(own: &OwnCluster) -> anyhow::Result<()> {
    eventually("no part is halted", NODE_DEADLINE, async || {
        let halted = halted_parts(&own.cluster.client).await;
        halted.is_empty().then_some(()).ok_or_else(|| format!("the nodes report {halted:?}"))
    })
    .await
}
