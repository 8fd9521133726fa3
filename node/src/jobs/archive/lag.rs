//! Shows how far the archive is behind, on every node with the archive role, also while its archiver stands by.
//!
//! *Reads* the manifest and the ends of the topic. *Writes* gauges, and into PostgreSQL the offsets that operators let
//! the shards skip, where reconciliations look for them.

use std::time::Duration;

use async_trait::async_trait;
use clicktally_archive::metrics::ArchiveMetrics;
use clicktally_archive::{Stalls, show_lag};
use clicktally_proto::click_log::RAW_CLICKS;
use clicktally_proto::identity::shard_key::Partitioner;
use clicktally_runtime::halts::Part;
use clicktally_runtime::job::{Job, JobError, Plan, Progress};

use super::archiver::Archiving;

const PART: Part = Part::Job { name: "archive lag", consequence: "/metrics shows an old backlog of the archive" };

pub(crate) struct ArchiveLag {
    pub archiving: Archiving,
    pub metrics: ArchiveMetrics,
    pub stalls: Stalls,
}

#[async_trait]
impl Job for ArchiveLag {
    fn plan(&self) -> Plan {
        Plan::every(Duration::from_secs(15), PART)
    }

    /// The archiver halts for the same causes, so no error halts this job.
    async fn run(&mut self) -> Result<Progress, JobError> {
        let Archiving { config, database, clock, .. } = &self.archiving;
        let (log, partitioner) = (config.log.connection(), Partitioner::new(config.cluster.groups));
        let now = clock.monotonic();
        let shown = show_lag(&log, RAW_CLICKS, partitioner, database, &self.metrics, &mut self.stalls, now).await;
        self.archiving.export_skips().await.map_err(JobError::retry)?;
        shown.map(|_| Progress::Done).map_err(JobError::retry)
    }
}
