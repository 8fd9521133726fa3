//! Merges the small files of the archive, on one node of the cluster.
//!
//! *Reads*, *writes* and *promises* what [`compact_next`] does. *On restart* it plans anew.

use std::sync::Arc;
use std::time::Duration;

use clicktally_billing::archive::{ArchiveStore, Compaction, compact_next, remove_replaced};
use clicktally_database::AdvisoryLock;
use clicktally_database::audit::require_owner;
use tokio::sync::watch;

use super::archive::ArchiveDuty;
use super::turns::{Failure, Pace, Turn, take_turns};
use crate::halts::{Halts, Part};

const INTERVAL: Duration = Duration::from_secs(10 * 60);
/// A run that has listed a file may read it for so long.
const REPLACED_KEPT: Duration = Duration::from_secs(24 * 60 * 60);

/// Runs on every node with the archive role, until stopped.
pub async fn run(duty: ArchiveDuty, halts: Arc<Halts>, stop: watch::Receiver<bool>) {
    take_turns(Part::Compaction, Pace { delay: INTERVAL, interval: INTERVAL }, &halts, stop, || take_turn(&duty)).await;
}

async fn take_turn(duty: &ArchiveDuty) -> Result<Turn, Failure> {
    let ArchiveDuty { config, database, own, clock, .. } = duty;
    let Some(mut session) = database.try_lock(AdvisoryLock::Compactor).await? else { return Ok(Turn::Done) };
    require_owner(database, own()).await?;
    let store = ArchiveStore::open(&config.archive_location())?;
    remove_replaced(&mut session, &store, REPLACED_KEPT).await?;
    let mut compaction = Compaction::plan(database, config.archive.compact_mib << 20, clock.now_ms()).await?;
    while compact_next(&mut session, &store, &mut compaction).await? {}
    Ok(Turn::Done)
}
