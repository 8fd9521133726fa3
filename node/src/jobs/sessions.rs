//! Tells this node which sessions have signed out on others, and writes its own that PostgreSQL lacks.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use clicktally_api::access::gate::Gate;
use clicktally_database::Database;
use clicktally_runtime::halts::Part;
use clicktally_runtime::job::{Job, JobError, Plan, Progress};

const PART: Part = Part::Job { name: "sessions", consequence: "signing out ends a copied cookie late" };

pub struct SessionWatch {
    pub database: Database,
    pub gate: Arc<Gate>,
}

#[async_trait]
impl Job for SessionWatch {
    fn plan(&self) -> Plan {
        Plan::every(Duration::from_secs(1), PART)
    }

    /// Other parts halt if PostgreSQL needs an operator.
    async fn run(&mut self) -> Result<Progress, JobError> {
        self.gate.synchronise_sessions(&self.database).await.map_err(JobError::retry)?;
        Ok(Progress::Done)
    }
}
