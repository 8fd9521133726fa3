//! Prices imported clicks for the budgets, on one node of the cluster.
//!
//! *Reads* the days whose imports have changed, and their files. *Writes* what [`price_imports`] writes. *Promises*: every
//! import is priced, whichever process or release has made it. *On restart* it repeats the day that it had begun.

use std::time::Duration;

use async_trait::async_trait;
use clicktally_billing::batch::price_imports;
use clicktally_billing_privacy::Intake;
use clicktally_database::audit::require_owner;
use clicktally_database::billing::imported_lines::unpriced_days;
use clicktally_database::{AdvisoryLock, Database, LockSession};
use clicktally_runtime::halts::Part;
use clicktally_runtime::job::{JobError, Plan, Progress};
use clicktally_runtime::retry::Backoff;

use crate::jobs::archive::Archiving;
use crate::jobs::cluster_job::ClusterJob;
use crate::rules::with_rules;

const PART: Part = Part::Job { name: "import pricing", consequence: "budgets lack imported clicks until their bill" };
const INTERVAL: Duration = Duration::from_secs(2);

pub(crate) struct ImportPricing(pub Archiving);

#[async_trait]
impl ClusterJob for ImportPricing {
    const LOCK: AdvisoryLock = AdvisoryLock::ImportPricing;

    fn plan(&self) -> Plan {
        Plan::every(INTERVAL, PART).with_backoff(Backoff::growing(INTERVAL, Duration::from_secs(10 * 60)))
    }

    async fn is_due(&mut self, database: &Database) -> Result<bool, JobError> {
        Ok(!unpriced_days(database).await?.is_empty())
    }

    async fn run(&mut self, database: &Database, _: &mut LockSession) -> Result<Progress, JobError> {
        let Archiving { config, own, clock, .. } = &self.0;
        require_owner(database, own()).await?;
        let (days, store) = (unpriced_days(database).await?, self.0.store().await?);
        let config = with_rules(config, database).await?;
        // A row may repeat a click that the stream has charged. That shows only once the click is archived.
        if let Err(error) = Intake::new(config.privacy_settings(), database.clone()).archive_log().await {
            tracing::warn!(%error, "until their bill, budgets may count imported rows twice that were also posted");
        }
        // One day's failure holds up no other day.
        let mut outcome = Ok(());
        for day in days {
            outcome =
                outcome.and(price_imports(database, &store, day, &config.daytime_options(), clock.as_ref()).await);
        }
        outcome?;
        Ok(Progress::Done)
    }
}
