//! The states with which a restored cluster begins. They are in the archive, because every node reaches that.

use std::sync::Arc;

use anyhow::Context;
use clicktally_archive::ArchiveStore;
use clicktally_proto::identity::shard_key::GroupId;
use clicktally_raft_store::peers::transport::PeerTransport;
use clicktally_raft_store::seed;
use clicktally_raft_store::storage::Storage;
use clicktally_raft_store::store_config::StoreConfig;

use super::folder::time_of;
use crate::config::Config;

pub(super) fn seed_file(restore: &str, group: GroupId) -> String {
    format!("restores/{restore}/group-{}", group.0)
}

/// Gives an empty data folder the state of `[cluster] restore`. Does nothing without that key.
///
/// # Errors
/// The archive has no such restore, or the folder or a peer is of an earlier cluster.
#[clicktally_proto::boxed]
pub async fn plant_seeds(
    config: &Config,
    store: &StoreConfig,
    storage: &dyn Storage,
    transport: &Arc<dyn PeerTransport>,
) -> anyhow::Result<()> {
    let restore = config.cluster.restore.as_str();
    if restore.is_empty() {
        return Ok(());
    }
    let remedy = "set [cluster] restore to the name that `clicktally restore` has printed";
    // Elections raise a term by less than one a second, so the time is above the terms of every earlier cluster.
    let term = time_of(restore).with_context(|| format!("'{restore}' is not a time: {remedy}"))? / 1_000;
    let load = |group: GroupId| async move {
        let file = seed_file(restore, group);
        let archive = ArchiveStore::open(&config.archive_location()).map_err(|error| error.to_string())?;
        let seed = archive.read(&file).await.map_err(|error| format!("cannot read {file} ({error}): {remedy}"))?;
        Ok(seed.into())
    };
    Ok(seed::plant(store, storage, transport, term, load).await?)
}
