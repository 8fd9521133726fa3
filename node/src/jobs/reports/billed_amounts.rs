//! Gives reports the billed amounts of the final days that lack them, such as a day that was finalised before it was
//! summed up. It also files the publishers that a day lacks, such as those of late impressions.
//!
//! *Reads*, *writes* and *promises* what [`show_amounts`] and [`file_publishers`] do.
//! *On restart* a day that broke off is still due.

use std::time::Duration;

use async_trait::async_trait;
use clicktally_billing::publishers::file_publishers;
use clicktally_billing::recalculation::show_amounts;
use clicktally_database::audit::require_owner;
use clicktally_database::reports::days_without_amounts;
use clicktally_database::reports::publishers::{Recount, days_to_file};
use clicktally_database::{AdvisoryLock, Database, LockSession};
use clicktally_runtime::halts::Part;
use clicktally_runtime::job::{JobError, Plan, Progress};
use clicktally_runtime::retry::Backoff;

use crate::jobs::archive::Archiving;
use crate::jobs::cluster_job::ClusterJob;

const PART: Part = Part::Job {
    name: "billed amounts",
    consequence: "the reports of some final days lack their billed amounts or their publishers",
};
const INTERVAL: Duration = Duration::from_secs(10);

pub(crate) struct BilledAmounts(pub Archiving);

#[async_trait]
impl ClusterJob for BilledAmounts {
    const LOCK: AdvisoryLock = AdvisoryLock::BilledAmounts;

    fn plan(&self) -> Plan {
        Plan::every(INTERVAL, PART).with_backoff(Backoff::growing(INTERVAL, Duration::from_secs(60 * 60)))
    }

    /// A nightly run gives its days their amounts when it restates them.
    async fn is_due(&mut self, database: &Database) -> Result<bool, JobError> {
        let has_days = !days_without_amounts(database).await?.is_empty() || !days_to_file(database).await?.is_empty();
        Ok(has_days && !database.is_taken(AdvisoryLock::Nights).await?)
    }

    async fn run(&mut self, database: &Database, _: &mut LockSession) -> Result<Progress, JobError> {
        let Archiving { config, own, .. } = &self.0;
        require_owner(database, own()).await?;
        let store = self.0.store().await?;
        // One day's failure holds up no other day.
        let mut outcome = Ok(());
        for day in days_without_amounts(database).await? {
            outcome = outcome.and(show_amounts(database, &store, day, &config.daytime_options()).await);
        }
        for day in days_to_file(database).await? {
            // After an upgrade a month of days is due, and a night needs the memory and the executors.
            if !database.is_taken(AdvisoryLock::Nights).await? {
                outcome = outcome
                    .and(file_publishers(database, &store, day, Recount::IfRecent, &config.daytime_options()).await);
            }
        }
        Ok(outcome.map(|()| Progress::Done)?)
    }
}
