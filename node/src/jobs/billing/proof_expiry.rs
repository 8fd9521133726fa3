//! Deletes the kept proofs of invoice lines that are too old.

use std::time::Duration;

use async_trait::async_trait;
use clicktally_database::Database;
use clicktally_database::billing::kept_proofs::expire_proofs;
use clicktally_runtime::halts::Part;
use clicktally_runtime::job::{Job, JobError, Plan, Progress};

const PART: Part = Part::Job { name: "proof expiry", consequence: "old proofs of invoice lines are not deleted" };

pub(super) struct ProofExpiry(pub(super) Database);

#[async_trait]
impl Job for ProofExpiry {
    fn plan(&self) -> Plan {
        Plan::every(Duration::from_secs(60 * 60), PART)
    }

    async fn run(&mut self) -> Result<Progress, JobError> {
        expire_proofs(&self.0).await.map_err(JobError::retry)?;
        Ok(Progress::Done)
    }
}
