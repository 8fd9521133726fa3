//! Adds accepted batches of impressions to the reports.
//!
//! *Reads*, *writes* and *promises* what [`sum_batches`] does. *On restart* a batch that broke off is still due.

use std::time::Duration;

use async_trait::async_trait;
use clicktally_database::audit::require_owner;
use clicktally_database::reports::ReportStore;
use clicktally_database::reports::impressions::{has_unsummed_batches, sum_batches};
use clicktally_database::{AdvisoryLock, Database, LockSession};
use clicktally_runtime::halts::Part;
use clicktally_runtime::job::{JobError, Plan, Progress};
use clicktally_stream::sink::postgres_tables::OwnCluster;

use crate::jobs::cluster_job::ClusterJob;

const PART: Part = Part::Job { name: "impressions", consequence: "reports lack the newest impressions" };

pub(super) struct ImpressionSums {
    pub(super) reports: ReportStore,
    pub(super) own: OwnCluster,
}

#[async_trait]
impl ClusterJob for ImpressionSums {
    const LOCK: AdvisoryLock = AdvisoryLock::ImpressionBatches;
    const WAITS_FOR_LOCK: bool = true;
    const KEEPS_SESSION: bool = true;

    fn plan(&self) -> Plan {
        Plan::every(Duration::from_secs(15), PART)
    }

    async fn is_due(&mut self, database: &Database) -> Result<bool, JobError> {
        Ok(has_unsummed_batches(database).await?)
    }

    async fn run(&mut self, database: &Database, session: &mut LockSession) -> Result<Progress, JobError> {
        require_owner(database, (self.own)()).await?;
        Ok(if sum_batches(&self.reports, session).await? { Progress::Behind } else { Progress::Done })
    }
}
