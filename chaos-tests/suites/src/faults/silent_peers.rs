//! One end of the connections to PostgreSQL falls silent, and sends no reset. The archiver's lock must move.

use anyhow::Context;

use super::{pause, postgres_link};
use crate::database::archiver_session;
use crate::eventually::{HANG_MAX, eventually};
use crate::own_cluster::{NODE_DEADLINE, OwnCluster};

async fn holder(own: &OwnCluster, other_than: &str) -> anyhow::Result<String> {
    eventually("another session holds the archiver's lock", HANG_MAX, async || {
        let found = archiver_session(&own.services.postgres.url()).await?;
        found.filter(|name| name != other_than).context("none does")
    })
    .await
}

pub(super) async fn archiving_node(own: &OwnCluster) -> anyhow::Result<u64> {
    eventually("a running node archives", NODE_DEADLINE, async || {
        let session = holder(own, "").await?;
        let holds = |pid: u32| session.contains(&format!("pid={pid} "));
        let node = own.cluster.nodes.iter().find(|node| node.pid().is_ok_and(holds));
        node.map(|node| node.id).with_context(|| format!("the session {session} is that of no node"))
    })
    .await
}

pub(super) async fn freeze_holder(own: &mut OwnCluster, node: u64) -> anyhow::Result<()> {
    let before = holder(own, "").await?;
    pause::inject(own, node)?;
    let moved = holder(own, &before).await;
    moved.map(drop).or_else(|error| pause::undo(own, node).and(Err(error)))
}

pub(super) async fn silence_postgres(own: &OwnCluster) -> anyhow::Result<()> {
    let before = holder(own, "").await?;
    own.database_link.silence_open_connections();
    holder(own, &before).await.map(drop).inspect_err(|_| postgres_link::undo(own))
}
