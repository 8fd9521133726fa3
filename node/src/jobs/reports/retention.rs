//! Lets old reports expire and deletes them, on one node of the cluster at a time.
//!
//! *Reads* and *writes* the tables of `reports`. *Promises*: a reader gets all of its rows or an error. *On restart* it
//! waits for an hour, which leaves time to correct a wrong setting.

use clicktally_database::lifetimes::delete_details;
use std::time::Duration;

use async_trait::async_trait;
use clicktally_database::reports::{delete_expired, expire};
use clicktally_database::{AdvisoryLock, Database, LockSession};
use clicktally_runtime::halts::Part;
use clicktally_runtime::job::{JobError, Plan, Progress};
use clicktally_stream::sink::postgres_tables::OwnCluster;

use crate::config::Config;
use crate::jobs::cluster_job::ClusterJob;
use crate::rules::with_rules;

const PART: Part = Part::Job { name: "retention", consequence: "old reports are not deleted, and PostgreSQL grows" };
/// Each step deletes an hour of each table. After a run, the roll-ups get the lock.
const STEPS_PER_RUN: usize = 24;

pub(crate) struct Retention {
    pub own: OwnCluster,
    pub config: Config,
}

#[async_trait]
impl ClusterJob for Retention {
    const LOCK: AdvisoryLock = AdvisoryLock::RollUps;
    // The roll-ups take the lock every few seconds, so a try might always miss it.
    const WAITS_FOR_LOCK: bool = true;

    fn plan(&self) -> Plan {
        Plan::every(Duration::from_secs(60 * 60), PART).delayed()
    }

    async fn run(&mut self, database: &Database, session: &mut LockSession) -> Result<Progress, JobError> {
        let reports = with_rules(&self.config, database).await?.reports;
        expire(session, (self.own)(), reports.retention()).await?;
        for _ in 0..STEPS_PER_RUN {
            if !delete_expired(session).await?
                && (reports.details_kept_days == 0 || !delete_details(session, reports.details_kept_days).await?)
            {
                return Ok(Progress::Done);
            }
        }
        Ok(Progress::Behind)
    }
}
