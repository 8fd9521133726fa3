//! Once in each hour: finds batches that PostgreSQL lacks, moves old impressions by ad to files, and deletes what has
//! expired.
//!
//! *Reads* and *writes* the tables and files of impressions and publishers. *Promises*: no report changes, except by
//! expiry or by a batch that was found. *On restart* it runs at once.

use std::time::Duration;

use async_trait::async_trait;
use clicktally_database::audit::horizon::horizon;
use clicktally_database::audit::require_owner;
use clicktally_database::reports::ReportStore;
use clicktally_database::reports::files::sum_files::delete_needless_files;
use clicktally_database::reports::impressions::{delete_old_batches, hour_of, relist_batches};
use clicktally_database::reports::tiering::{cool_impressions, delete_expired_impressions};
use clicktally_database::{AdvisoryLock, Database, LockSession};
use clicktally_proto::event_time::{DAY_MS, Minute};
use clicktally_runtime::halts::Part;
use clicktally_runtime::job::{JobError, Plan, Progress};

use crate::jobs::archive::Archiving;
use crate::jobs::cluster_job::ClusterJob;
use crate::rules::with_rules;

const PART: Part =
    Part::Job { name: "old impressions", consequence: "PostgreSQL and the archive keep the impressions of old days" };
/// A failover of PostgreSQL loses only its newest rows. A restore looks further back by itself.
const RELISTED_MS: u64 = 2 * DAY_MS;

pub(super) struct OldImpressions {
    pub(super) archiving: Archiving,
    pub(super) reports: ReportStore,
    /// The hour of this node's last run.
    pub(super) done_in: Option<Minute>,
}

#[async_trait]
impl ClusterJob for OldImpressions {
    const LOCK: AdvisoryLock = AdvisoryLock::OldImpressions;

    fn plan(&self) -> Plan {
        Plan::every(Duration::from_secs(15), PART).delayed()
    }

    async fn is_due(&mut self, _: &Database) -> Result<bool, JobError> {
        Ok(self.done_in != Some(hour_of(self.archiving.clock.now_ms())))
    }

    async fn run(&mut self, database: &Database, session: &mut LockSession) -> Result<Progress, JobError> {
        let Archiving { config, own, clock, .. } = &self.archiving;
        require_owner(database, own()).await?;
        let now_ms = clock.now_ms();
        let found = relist_batches(&self.reports, now_ms.saturating_sub(RELISTED_MS)..now_ms).await?;
        if found > 0 {
            tracing::info!(found, "the archive had batches of impressions that PostgreSQL lacked; they count now");
        }
        delete_expired_impressions(session).await?;
        let retention = with_rules(config, database).await?.reports.retention();
        cool_impressions(&self.reports, session, retention, now_ms).await?;
        delete_old_batches(&self.reports).await?;
        delete_needless_files(&self.reports, session, horizon(database).await?.limit(now_ms)).await?;
        self.done_in = Some(hour_of(now_ms));
        Ok(Progress::Done)
    }
}
