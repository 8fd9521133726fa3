//! Copies nightly verdicts from the archive to their topic, on one node of the cluster.
//!
//! *Reads*, *writes* and *promises* what [`copy_next_verdicts`] does.

use std::time::Duration;

use async_trait::async_trait;
use clicktally_archive::Reader;
use clicktally_billing_fraud::copy_next_verdicts;
use clicktally_database::audit::require_owner;
use clicktally_database::billing::nightly_verdicts::next_unpublished;
use clicktally_database::{AdvisoryLock, Database, LockSession};
use clicktally_runtime::halts::Part;
use clicktally_runtime::job::{JobError, Plan, Progress};

use super::archiver::Archiving;
use crate::jobs::cluster_job::ClusterJob;

const PART: Part = Part::Job { name: "verdict copy", consequence: "the topic verdicts lacks the nightly verdicts" };

pub(crate) struct VerdictCopy(pub Archiving);

#[async_trait]
impl ClusterJob for VerdictCopy {
    const LOCK: AdvisoryLock = AdvisoryLock::VerdictCopy;

    fn plan(&self) -> Plan {
        Plan::every(Duration::from_secs(5), PART)
    }

    async fn is_due(&mut self, database: &Database) -> Result<bool, JobError> {
        Ok(next_unpublished(database).await?.is_some())
    }

    async fn run(&mut self, database: &Database, _: &mut LockSession) -> Result<Progress, JobError> {
        let Archiving { config, own, .. } = &self.0;
        require_owner(database, own()).await?;
        let reader = Reader::open(database, &self.0.store().await?).await?;
        let (log, copies_all) = (config.log.connection(), config.fraud.publishes_nightly_verdicts);
        Ok(if copy_next_verdicts(&reader, &log, copies_all).await? { Progress::Behind } else { Progress::Done })
    }
}
