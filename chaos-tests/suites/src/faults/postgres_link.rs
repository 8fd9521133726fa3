//! PostgreSQL works, and its answers come late or not at all.

use crate::eventually::eventually;
use crate::own_cluster::{NODE_DEADLINE, OwnCluster};

const DELAY_MS: u64 = 200;

pub(super) fn slow_down(own: &OwnCluster) {
    own.database_link.delay_answers(DELAY_MS);
}

/// Returns when the answer to a commit was lost.
pub(super) async fn lose_commits(own: &OwnCluster) -> anyhow::Result<()> {
    let (link, before) = (&own.database_link, own.database_link.lost_commits());
    link.lose_commits(true);
    let is_lost = async || (link.lost_commits() > before).then_some(()).ok_or("no node commits");
    eventually("the answer to a commit is lost", NODE_DEADLINE, is_lost).await.inspect_err(|_| undo(own))
}

pub(super) fn undo(own: &OwnCluster) {
    own.database_link.delay_answers(0);
    own.database_link.lose_commits(false);
    own.database_link.close_silent_connections();
}
