//! Sums final minutes up by hour and by day, on one node of the cluster.
//!
//! *Reads* `reports.ad_minute`, and how far all groups are complete. *Writes* `reports.ad_hour`, `reports.ad_day` and
//! the same by campaign and advertiser, or files in place of the sums by ad. *Promises*: each hour is
//! rolled up once, whole or not at all. Reports never wait for it: they read the minutes instead. *On restart* it
//! goes on behind the last hour.

use std::time::Duration;

use async_trait::async_trait;
use clicktally_database::reports::ReportStore;
use clicktally_database::reports::{group_campaigns, roll_up_next, sum_advertisers_next};
use clicktally_database::{AdvisoryLock, Database, LockSession};
use clicktally_runtime::halts::Part;
use clicktally_runtime::job::{JobError, Plan, Progress};
use clicktally_stream::sink::postgres_tables::OwnCluster;

use crate::jobs::cluster_job::ClusterJob;

const PART: Part =
    Part::Job { name: "roll-ups", consequence: "reports over long ranges get slower, and no row leaves PostgreSQL" };
/// Hours or days that one run sums up. After a run, a recalculation that waits for the lock gets it.
const STEPS_PER_RUN: usize = 24;
/// Grouping reads the whole catalogue, so it happens about once a minute.
const RUNS_PER_GROUPING: u64 = 6;

pub(crate) struct RollUps {
    pub own: OwnCluster,
    /// How many groups the cluster has.
    pub groups: u16,
    pub reports: ReportStore,
    /// How many runs have begun on this node.
    pub runs: u64,
}

#[async_trait]
impl ClusterJob for RollUps {
    const LOCK: AdvisoryLock = AdvisoryLock::RollUps;
    // While many days move to the archive, a try might always miss it.
    const WAITS_FOR_LOCK: bool = true;
    const KEEPS_SESSION: bool = true;

    fn plan(&self) -> Plan {
        Plan::every(Duration::from_secs(10), PART)
    }

    async fn run(&mut self, _: &Database, session: &mut LockSession) -> Result<Progress, JobError> {
        if self.runs.is_multiple_of(RUNS_PER_GROUPING) {
            group_campaigns(session).await?;
        }
        self.runs += 1;
        for _ in 0..STEPS_PER_RUN {
            if !roll_up_next(&self.reports, session, (self.own)(), self.groups).await?
                && !sum_advertisers_next(session).await?
            {
                return Ok(Progress::Done);
            }
        }
        Ok(Progress::Behind)
    }
}
