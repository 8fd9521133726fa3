//! Deletes the kept proofs of invoice lines that are too old, on one node of the cluster.

use std::time::Duration;

use async_trait::async_trait;
use clicktally_database::billing::kept_proofs::expire_proofs;
use clicktally_database::{AdvisoryLock, Database, LockSession};
use clicktally_runtime::halts::Part;
use clicktally_runtime::job::{JobError, Plan, Progress};

use crate::jobs::cluster_job::ClusterJob;

const PART: Part = Part::Job { name: "proof expiry", consequence: "old proofs of invoice lines are not deleted" };

pub(super) struct ProofExpiry;

#[async_trait]
impl ClusterJob for ProofExpiry {
    const LOCK: AdvisoryLock = AdvisoryLock::ProofExpiry;

    fn plan(&self) -> Plan {
        Plan::every(Duration::from_secs(60 * 60), PART)
    }

    async fn run(&mut self, database: &Database, _: &mut LockSession) -> Result<Progress, JobError> {
        expire_proofs(database).await.map_err(JobError::retry)?;
        Ok(Progress::Done)
    }
}
