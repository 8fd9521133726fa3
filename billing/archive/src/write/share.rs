//! Divides the Raft groups among the archivers of clicks.
//!
//! Every archiver computes its share from the same list of sessions, so there is no coordinator. The locks of the
//! groups keep two archivers apart while their views differ. An archiver whose share has changed writes out what it
//! holds, frees its groups, and takes the new ones.

use std::time::Duration;

use clicktally_database::LockSession;
use clicktally_database::billing::archivers::{Archivers, archivers, try_lock_groups, unlock_groups};
use clicktally_proto::identity::shard_key::{GroupId, Partitioner};

use crate::error::ArchiveError;

/// How often an archiver without a group looks for one.
const STANDBY_PAUSE: Duration = Duration::from_secs(2);

/// Frees the session's groups, and waits until it holds at least one group of its present share. The session shares
/// `AdvisoryLock::Archiver`.
///
/// # Errors
/// `Database`.
#[clicktally_proto::boxed]
pub async fn take_groups(session: &mut LockSession, partitioner: Partitioner) -> Result<Vec<GroupId>, ArchiveError> {
    unlock_groups(session).await?;
    loop {
        let due = due_groups(&archivers(session).await?, partitioner);
        let held = if due.is_empty() { due } else { try_lock_groups(session, &due).await? };
        if !held.is_empty() {
            return Ok(held);
        }
        tokio::time::sleep(STANDBY_PAUSE).await;
    }
}

/// The groups in an archiver's share, in order, except those that another archiver still holds. So a slow handover
/// delays no other group.
pub fn due_groups(archivers: &Archivers, partitioner: Partitioner) -> Vec<GroupId> {
    let is_own = |group: &GroupId| u64::from(group.0).checked_rem(archivers.count) == Some(archivers.rank);
    (0..partitioner.groups()).map(GroupId).filter(|group| is_own(group) && !archivers.taken.contains(group)).collect()
}
