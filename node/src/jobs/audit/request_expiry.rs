//! Deletes old rows of `audit.request`.
//!
//! *On restart* it waits for an hour, which leaves time to correct a wrong setting.

use std::time::Duration;

use async_trait::async_trait;
use clicktally_database::Database;
use clicktally_database::audit::{RequestKind, expire_requests};
use clicktally_runtime::halts::Part;
use clicktally_runtime::job::{Job, JobError, Plan, Progress};

use crate::config::Config;
use crate::rules::with_rules;

const PART: Part = Part::Job { name: "request expiry", consequence: "old records of requests are not deleted" };

pub(crate) struct RequestExpiry {
    pub database: Database,
    pub config: Config,
}

#[async_trait]
impl Job for RequestExpiry {
    fn plan(&self) -> Plan {
        Plan::every(Duration::from_secs(60 * 60), PART).delayed()
    }

    async fn run(&mut self) -> Result<Progress, JobError> {
        let access = with_rules(&self.config, &self.database).await?.access;
        let changes = expire_requests(&self.database, RequestKind::Change, access.changes_kept_days).await;
        let reads = expire_requests(&self.database, RequestKind::Read, access.reads_kept_days).await;
        changes.and(reads).map(|_| Progress::Done).map_err(JobError::retry)
    }
}
