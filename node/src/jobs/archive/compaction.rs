//! Merges the small files of the archive, on one node of the cluster.
//!
//! *Reads*, *writes* and *promises* what [`compact_next`] does. *On restart* it plans anew.

use std::time::Duration;

use async_trait::async_trait;
use clicktally_archive::{Compaction, compact_next, remove_replaced};
use clicktally_database::audit::require_owner;
use clicktally_database::{AdvisoryLock, Database, LockSession};
use clicktally_runtime::halts::Part;
use clicktally_runtime::job::{JobError, Plan, Progress};

use super::archiver::Archiving;
use crate::jobs::cluster_job::ClusterJob;

const PART: Part =
    Part::Job { name: "compaction", consequence: "the archive keeps its small files, and billing runs take longer" };
/// A billing run that has listed a file may read it for so long.
const REPLACED_KEPT: Duration = Duration::from_secs(24 * 60 * 60);
/// Merging encodes every click again, so its cores grow with the cluster: one for two groups, and four at most.
const GROUPS_PER_MERGE: u16 = 2;
const MERGES_MAX: u16 = 4;

pub(crate) struct Compactor(pub Archiving);

#[async_trait]
impl ClusterJob for Compactor {
    const LOCK: AdvisoryLock = AdvisoryLock::Compactor;
    // An erasure takes the lock again and again, so a try might always miss it.
    const WAITS_FOR_LOCK: bool = true;

    fn plan(&self) -> Plan {
        Plan::every(Duration::from_secs(10 * 60), PART).delayed()
    }

    async fn run(&mut self, database: &Database, session: &mut LockSession) -> Result<Progress, JobError> {
        let Archiving { config, own, clock, .. } = &self.0;
        require_owner(database, own()).await?;
        let store = self.0.store().await?;
        remove_replaced(session, &store, REPLACED_KEPT).await?;
        let planned = Compaction::plan(database, config.archive.compact_mib << 20, clock.now_ms()).await?;
        let mut compaction = planned.at_once(config.cluster.groups.div_ceil(GROUPS_PER_MERGE).min(MERGES_MAX).into());
        while compact_next(session, &store, &mut compaction).await? {}
        Ok(Progress::Done)
    }
}
