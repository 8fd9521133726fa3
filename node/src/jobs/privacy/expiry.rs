//! Lets personal fields and files of the archive expire, on one node of the cluster.
//!
//! *Reads*, *writes* and *promises* what [`expire`] does. *On restart* it goes on with the files that are left.

use clicktally_database::lifetimes::fold_expired_files;
use clicktally_proto::event_time::DAY_MS;
use std::time::Duration;

use async_trait::async_trait;
use clicktally_archive::expire;
use clicktally_archive::work::forget_until;
use clicktally_billing::attribution::remove_outdated_touches;
use clicktally_database::audit::horizon::horizon;
use clicktally_database::audit::require_owner;
use clicktally_database::{AdvisoryLock, Database, Day, LockSession};
use clicktally_runtime::halts::Part;
use clicktally_runtime::job::{JobError, Plan, Progress};

use crate::jobs::archive::Archiving;
use crate::jobs::cluster_job::ClusterJob;
use crate::rules::with_rules;

const PART: Part =
    Part::Job { name: "archive_expiry", consequence: "the archive keeps personal data longer than [privacy] allows" };

pub(super) struct ArchiveExpiry(pub(super) Archiving);

#[async_trait]
impl ClusterJob for ArchiveExpiry {
    const LOCK: AdvisoryLock = AdvisoryLock::Compactor;
    const WAITS_FOR_LOCK: bool = true;

    fn plan(&self) -> Plan {
        Plan::every(Duration::from_secs(60 * 60), PART)
    }

    async fn is_due(&mut self, _: &Database) -> Result<bool, JobError> {
        Ok(self.0.config.personal_days().is_some())
    }

    async fn run(&mut self, database: &Database, session: &mut LockSession) -> Result<Progress, JobError> {
        let Archiving { config, own, clock, .. } = &self.0;
        require_owner(database, own()).await?;
        let config = with_rules(config, database).await?;
        let store = self.0.store().await?;
        let options = config.erasure_options();
        let now_ms = horizon(database).await?.limit(clock.now_ms());
        let expired = expire(database, session, &store, &options, config.archive_periods(), now_ms).await;
        if config.reports.details_kept_days > 0 {
            fold_expired_files(session, config.privacy.archive_days).await?;
        }
        // The tasks of a day also read files of the day before.
        let last_ms = config.personal_days().and_then(|days| now_ms.checked_sub(u64::from(days - 1) * DAY_MS));
        if let Some(last) = last_ms.and_then(Day::of) {
            forget_until(database, &store, last).await?;
        }
        remove_outdated_touches(database, &store, None).await?;
        let is_behind = expired?;
        Ok(if is_behind { Progress::Behind } else { Progress::Done })
    }
}
