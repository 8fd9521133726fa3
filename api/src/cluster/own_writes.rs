//! A node shows a change from the moment at which it has acknowledged it (read-your-writes).
//!
//! A follower hears the leader's answer before it has applied the entry. If it answered then, the caller's next request
//! could find the state before: a click would get the former campaign of its ad.

use clicktally_proto::command::{Command, Outcome};
use clicktally_raft_store::group::{Group, ProposeError};

/// Proposes the command, and waits until this node's replica has it.
pub(crate) async fn commit(group: &Group, command: &Command) -> Result<Outcome, ProposeError> {
    let outcome = group.propose(command).await?;
    catch_up(group).await;
    Ok(outcome)
}

/// Waits until this node's replica has all that is committed. If the leader is lost just now, the request goes on
/// without it: an error would make the caller doubt a change that is made.
pub(crate) async fn catch_up(group: &Group) {
    if let Err(error) = group.read_barrier().await {
        tracing::warn!(%error, group = group.id().0, "this node may not show the newest change yet");
    }
}
