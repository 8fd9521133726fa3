//! Bills every night by the schedule of `[nightly]`, on one node of the cluster.
//!
//! *Reads* the schedule and `billing.night`. *Writes* what [`run_night`] writes. *Promises*: one night at a time; one
//! that was missed, broke off or left a day open is made up for.
//! *On restart* it begins the newest unfinished night again.

use std::sync::{Arc, LazyLock};
use std::time::Duration;

use async_trait::async_trait;
use clicktally_archive::{ArchiveStore, work};
use clicktally_billing::batch::BatchOptions;
use clicktally_billing::deferral::Deferral;
use clicktally_billing::nights::{Nightly, Schedule, run_night, wait_for_inputs};
use clicktally_billing::{BillingError, proofs};
use clicktally_billing_fraud::Reviewer;
use clicktally_database::audit::require_owner;
use clicktally_database::billing::{
    NightlyDay, begin_night, end_night, newest_done_night, open_attempt, schedule_start,
};
use clicktally_database::{AdvisoryLock, Database, Day, LockSession};
use clicktally_metrics::{FIXED, registered};
use clicktally_proto::clock::Clock;
use clicktally_proto::event_time::UnixMillis;
use clicktally_runtime::halts::Part;
use clicktally_runtime::job::{JobError, Plan, Progress};
use clicktally_runtime::retry::Backoff;
use clicktally_stream::sink::postgres_tables::OwnCluster;
use prometheus::Gauge;

use super::stages::noting_stages;
use crate::config::Config;
use crate::fraud_lists;
use crate::jobs::cluster_job::ClusterJob;
use crate::rules::with_agreed_rules;

const PART: Part = Part::Job { name: "nightly billing", consequence: "past days are not billed or finalised" };
/// How often it looks whether a night is due.
const LOOK_INTERVAL: Duration = Duration::from_secs(15);
/// After that the night counts as failed, and is tried again.
const INPUTS_DEADLINE: Duration = Duration::from_secs(30 * 60);
/// A night is much work, and an open day may need an operator. The pauses after an open day go by `billing.night`, so all
/// nodes keep them. After an error, which may be PostgreSQL's, each node keeps its own.
const RETRIES: Backoff = Backoff::growing(Duration::from_secs(60), Duration::from_secs(2 * 60 * 60));

static DUE: LazyLock<Gauge> = LazyLock::new(|| {
    let help = "When the newest nightly run was due by the schedule, in Unix time";
    registered(Gauge::new("clicktally_billing_night_due_timestamp_seconds", help).expect(FIXED))
});

static DONE: LazyLock<Gauge> = LazyLock::new(|| {
    let help = "When the newest nightly run that left no day open was due, in Unix time; 0 before the first";
    registered(Gauge::new("clicktally_billing_night_done_timestamp_seconds", help).expect(FIXED))
});

pub struct Nights {
    pub config: Config,
    pub schedule: Schedule,
    pub own: OwnCluster,
    pub clock: Arc<dyn Clock>,
}

#[async_trait]
impl ClusterJob for Nights {
    const LOCK: AdvisoryLock = AdvisoryLock::Nights;

    fn plan(&self) -> Plan {
        Plan::every(LOOK_INTERVAL, PART).with_backoff(RETRIES)
    }

    async fn is_due(&mut self, database: &Database) -> Result<bool, JobError> {
        if self.due(database).await?.is_none() {
            return Ok(false);
        }
        // A node with another archive leaves the night to the others.
        ArchiveStore::open_current(&self.config.archive_location(), database).await?;
        Ok(true)
    }

    async fn run(&mut self, database: &Database, _: &mut LockSession) -> Result<Progress, JobError> {
        // Another node may have done it since.
        let Some(due) = self.due(database).await? else { return Ok(Progress::Done) };
        require_owner(database, (self.own)()).await?;
        let config = with_agreed_rules(&self.config, database).await;
        // The list of runs shows why this one has billed nothing.
        if let Some(refusal) = config.as_ref().err().map(ToString::to_string) {
            begin_night(database, due, self.config.node.id, self.clock.now_ms()).await?;
            end_night(database, due, &[], Some(refusal), self.clock.now_ms()).await?;
        }
        let config = config?;
        bill_night(database, &config, due, None, INPUTS_DEADLINE, &Arc::default(), self.clock.as_ref()).await?;
        Ok(Progress::Done)
    }
}

impl Nights {
    /// The newest night, unless it is done or waits for its next attempt. `/metrics` of every node shows how late it is.
    async fn due(&self, database: &Database) -> Result<Option<UnixMillis>, BillingError> {
        let start_ms = schedule_start(database).await?;
        let due =
            self.schedule.due(self.clock.now_ms()).filter(|due| start_ms.is_some_and(|start_ms| *due >= start_ms));
        let done = newest_done_night(database, self.clock.now_ms()).await?;
        DUE.set(seconds(due));
        DONE.set(seconds(done));
        let Some(due) = due.filter(|due| done < Some(*due)) else { return Ok(None) };
        let waits = open_attempt(database, due).await?.is_some_and(|(ended_ms, attempts)| {
            Duration::from_millis(self.clock.now_ms().abs_diff(ended_ms)) < RETRIES.after_failures(attempts)
        });
        Ok((!waits).then_some(due))
    }
}

/// Runs a night, and notes it in `billing.night`. The caller holds `AdvisoryLock::Nights`, and `config` has the
/// [agreed rules](with_agreed_rules). `deadline`: for the archive and the terms to catch up. `demanded_through`: the last
/// day whose late clicks must not wait.
///
/// # Errors
/// Those of [`wait_for_inputs`] and [`run_night`]; `KeyFile`.
#[clicktally_proto::boxed]
pub async fn bill_night(
    database: &Database,
    config: &Config,
    due: UnixMillis,
    demanded_through: Option<Day>,
    deadline: Duration,
    progress: &Arc<work::Progress>,
    clock: &dyn Clock,
) -> Result<Vec<NightlyDay>, BillingError> {
    begin_night(database, due, config.node.id, clock.now_ms()).await?;
    let bill = async {
        let nightly = nightly(config, demanded_through).await?;
        let store = ArchiveStore::open_shared(&config.archive_location(), database).await?;
        let options = BatchOptions { progress: Arc::clone(progress), ..config.batch_options() };
        let options =
            wait_for_inputs(database, &config.log.connection(), nightly.groups, deadline, options, clock).await?;
        run_night(database, &store, &nightly, &options, clock).await
    };
    let ended = noting_stages(database, due, progress, clock, Box::pin(bill)).await;
    let days = match &ended {
        Ok(days) | Err(BillingError::NightBrokeOff { days, .. }) => &days[..],
        Err(_) => &[],
    };
    end_night(database, due, days, ended.as_ref().err().map(ToString::to_string), clock.now_ms()).await?;
    ended
}

/// The settings of a nightly run. `demanded_through`: the last day whose late clicks must not wait.
pub(super) async fn nightly(config: &Config, demanded_through: Option<Day>) -> Result<Nightly, BillingError> {
    let key_file = &config.invoices.key_file;
    let deferral = Deferral::new(config.reports.minutes_kept_days, config.personal_days(), demanded_through);
    Ok(Nightly {
        groups: config.cluster.groups,
        lateness_ms: config.event_time.lateness_ms(),
        key: if key_file.is_empty() { None } else { Some(proofs::read_key(key_file.as_ref())?) },
        retain_final_ms: config.event_time.retain_final_ms,
        restates_reports: config.reports.follows_batch,
        reviewer: reviewer(config).await,
        deferral: config.nightly.defers_late_clicks.then_some(deferral),
    })
}

/// Reads the files of the lists of `[fraud]` at each call.
pub fn list_source(config: &Config) -> work::ListSource {
    let section = config.fraud.clone();
    Arc::new(move || fraud_lists::load(&section).map(Arc::new).map_err(|error| format!("{error:#}")))
}

/// The review for fraud that `[fraud]` describes, with the lists as their files have them now.
#[clicktally_proto::boxed]
pub async fn reviewer(config: &Config) -> Reviewer {
    let (mode, load) = (config.fraud.mode(), list_source(config));
    let lists = tokio::task::spawn_blocking(move || load()).await.unwrap_or_else(|error| Err(error.to_string()));
    Reviewer { mode, thresholds: config.fraud.thresholds(), lists }
}

/// 0 for none.
#[allow(clippy::cast_precision_loss)]
/// Whole seconds, because an alert compares them with those of attribution.
fn seconds(at_ms: Option<UnixMillis>) -> f64 {
    (at_ms.unwrap_or(0) / 1_000) as f64
}
