//! Moves finished report days between PostgreSQL and the archive, and counts incomplete days again.
//!
//! *Reads*, *writes* and *promises* what [`make_move`] and [`count_incomplete_days`] do. *On restart* a move that broke
//! off has changed nothing, and is made again.

use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::next_move::NextMove;
use clicktally_runtime::retry::Backoff;
use std::time::Duration;

use async_trait::async_trait;
use clicktally_archive::{ArchiveStore, ReportFiles};
use clicktally_billing::BillingError;
use clicktally_billing::nights::wait_for_inputs;
use clicktally_billing::recalculation::{NodeRetention, count_incomplete_days, countable_days};
use clicktally_database::audit::require_owner;
use clicktally_database::reports::tiering::{make_move, next_move};
use clicktally_database::{AdvisoryLock, Database, LockSession};
use clicktally_proto::clock::SystemClock;
use clicktally_runtime::halts::Part;
use clicktally_runtime::job::{JobError, Plan, Progress};

use crate::config::Config;
use crate::jobs::archive::Archiving;
use crate::jobs::cluster_job::ClusterJob;
use crate::rules::with_rules;

const MOVES: Part =
    Part::Job { name: "cold days", consequence: "PostgreSQL and its backups keep the rows of old days" };
const COUNTS: Part = Part::Job { name: "incomplete days", consequence: "the reports of some days lack rows" };
const FAILURE_PAUSE_MS: u64 = 3_600_000;
const INPUTS_DEADLINE: Duration = Duration::from_secs(60);

pub(crate) struct ColdDays(pub Archiving);

#[async_trait]
impl ClusterJob for ColdDays {
    const LOCK: AdvisoryLock = AdvisoryLock::ColdDays;

    fn plan(&self) -> Plan {
        Plan::every(Duration::from_secs(10), MOVES)
    }

    async fn is_due(&mut self, database: &Database) -> Result<bool, JobError> {
        let config = with_rules(&self.0.config, database).await?;
        Ok(next_move(database, config.reports.retention()).await?.is_some())
    }

    async fn run(&mut self, database: &Database, _: &mut LockSession) -> Result<Progress, JobError> {
        let Archiving { config, own, .. } = &self.0;
        let config = with_rules(config, database).await?;
        let reports = ReportFiles::beside(database, &self.0.store().await?);
        // After each move, the roll-ups get their lock.
        let has_moved = make_move(&reports, own(), config.reports.retention()).await?;
        Ok(if has_moved { Progress::Behind } else { Progress::Done })
    }
}

pub(crate) struct IncompleteDays {
    pub archiving: Archiving,
    /// Why a day cannot be counted, and when it is tried again. A try may read all files of that day.
    pub failure: Option<(String, UnixMillis)>,
}

#[async_trait]
impl ClusterJob for IncompleteDays {
    /// A day is counted as a night does it, and needs as much memory.
    const LOCK: AdvisoryLock = AdvisoryLock::Nights;

    fn plan(&self) -> Plan {
        let backoff = Backoff::growing(Duration::from_secs(60), Duration::from_secs(60 * 60));
        Plan::every(Duration::from_secs(15), COUNTS).with_backoff(backoff)
    }

    async fn is_due(&mut self, database: &Database) -> Result<bool, JobError> {
        let now_ms = self.archiving.clock.now_ms();
        let is_due = !countable_days(database, retention(&self.archiving.config)).await?.is_empty();
        match &self.failure {
            Some((reason, until_ms)) if is_due && (now_ms + 1..=now_ms + FAILURE_PAUSE_MS).contains(until_ms) => {
                Err(JobError::halt(reason))
            }
            _ => Ok(is_due),
        }
    }

    async fn run(&mut self, database: &Database, _: &mut LockSession) -> Result<Progress, JobError> {
        let Archiving { config, own, .. } = &self.archiving;
        require_owner(database, own()).await?;
        let counted = count_incomplete(config, database, &self.archiving.store().await?).await;
        let lasting = counted.as_ref().err().filter(|error| error.next_move() != NextMove::Retry);
        self.failure = lasting.map(|error| (error.to_string(), self.archiving.clock.now_ms() + FAILURE_PAUSE_MS));
        Ok(counted.map(|()| Progress::Done)?)
    }
}

/// Counts the days again whose reports have lost rows, as far as they are over. The caller holds `AdvisoryLock::Nights`.
///
/// # Errors
/// Those of [`wait_for_inputs`] and [`count_incomplete_days`].
#[clicktally_proto::boxed]
pub async fn count_incomplete(config: &Config, database: &Database, store: &ArchiveStore) -> Result<(), BillingError> {
    let config = &with_rules(config, database).await?;
    let (log, options) = (config.log.connection(), config.batch_options());
    let options =
        wait_for_inputs(database, &log, config.cluster.groups, INPUTS_DEADLINE, options, &SystemClock).await?;
    count_incomplete_days(database, store, &options, retention(config)).await
}

fn retention(config: &Config) -> NodeRetention {
    (config.cluster.groups, config.event_time.retain_final_ms)
}
