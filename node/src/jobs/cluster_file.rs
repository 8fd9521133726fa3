//! The id of the cluster in a node's data folder, for commands that run beside the node and cannot ask it.
//!
//! Writes `cluster-id` once the cluster has an id. It goes with the folder: a cluster that is founded anew writes its
//! own.

use std::io::{self, ErrorKind};
use std::path::Path;

use anyhow::Context;
use clicktally_database::Database;
use clicktally_database::audit::require_owner;
use clicktally_proto::identity::cluster_id::ClusterId;
use clicktally_raft_store::group::Group;
use clicktally_runtime::retry::{self, HALT_PAUSE};
use clicktally_runtime::whole_file;
use clicktally_state::group_state::GroupState;
use tokio::sync::watch;

const FILE: &str = "cluster-id";

/// `None` if no node of a cluster with an id has run on this folder.
///
/// # Errors
/// The file cannot be read, or holds something else.
pub fn read(data_dir: &Path) -> io::Result<Option<ClusterId>> {
    match std::fs::read_to_string(data_dir.join(FILE)) {
        Ok(text) => text.trim().parse().map(Some).map_err(|error| io::Error::new(ErrorKind::InvalidData, error)),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

/// Before a command writes. A machine without a node knows no cluster, so nothing is compared there.
///
/// # Errors
/// The database belongs to another cluster.
#[clicktally_proto::boxed]
pub async fn require_own_database(data_dir: &Path, database: &Database) -> anyhow::Result<()> {
    let own = read(data_dir).with_context(|| format!("the cluster's id in {}", data_dir.display()))?;
    if own.is_some() {
        require_owner(database, own).await?;
    }
    Ok(())
}

/// Waits for the id, and ends once it is in the folder.
#[clicktally_proto::boxed]
pub async fn keep(data_dir: &Path, group: &Group, mut stop: watch::Receiver<bool>) {
    let mut applied = group.applied();
    loop {
        applied.mark_unchanged();
        if let Some(cluster) = group.read(GroupState::cluster_id) {
            let Err(error) = write(data_dir, cluster) else { return };
            tracing::warn!(%error, "the cluster's id cannot be written into the data folder; trying again");
            if retry::pause(HALT_PAUSE, &mut stop).await.is_none() {
                return;
            }
            continue;
        }
        tokio::select! {
            changed = applied.changed() => if changed.is_err() { return },
            _ = stop.wait_for(|stop| *stop) => return,
        }
    }
}

/// # Errors
/// The file cannot be replaced.
pub fn write(data_dir: &Path, cluster: ClusterId) -> io::Result<()> {
    whole_file::replace(&data_dir.join(FILE), format!("{cluster}\n").as_bytes(), whole_file::PUBLIC)
}
