//! Bills every night by the schedule of `[nightly]`, on one node of the cluster.
//!
//! *Reads* the schedule and `billing.night`. *Writes* what [`run_night`] writes. *Promises*: one night at a time; one
//! that was missed or broke off is made up for. *On restart* it begins the newest unfinished night again.

use std::sync::{Arc, LazyLock};
use std::time::Duration;

use clicktally_billing::archive::ArchiveStore;
use clicktally_billing::nights::{Nightly, Schedule, run_night, wait_for_inputs};
use clicktally_billing::{BillingError, proofs};
use clicktally_database::audit::require_owner;
use clicktally_database::billing::{NightlyDay, begin_night, end_night, newest_done_night};
use clicktally_database::{AdvisoryLock, Database};
use clicktally_proto::clock::Clock;
use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::next_move::NextMove;
use clicktally_raft_store::metrics_registry::{FIXED, registered};
use prometheus::Gauge;
use tokio::sync::watch;

use crate::config::Config;
use crate::halts::{Halts, Part};
use crate::retry::{self, Backoff};
use crate::sink::postgres_tables::OwnCluster;

/// How often it looks whether a night is due.
const LOOK_INTERVAL: Duration = Duration::from_secs(15);
/// After that the night counts as failed, and is tried again.
const INPUTS_DEADLINE: Duration = Duration::from_secs(30 * 60);
/// A night is much work, so it is not repeated at once.
const RETRY_MIN: Duration = Duration::from_secs(60);
const RETRY_MAX: Duration = Duration::from_secs(30 * 60);

static DUE: LazyLock<Gauge> = LazyLock::new(|| {
    let help = "When the newest night of billing was due by the schedule, in Unix time";
    registered(Gauge::new("clicktally_billing_night_due_timestamp_seconds", help).expect(FIXED))
});

static DONE: LazyLock<Gauge> = LazyLock::new(|| {
    let help = "When the newest finished night of billing was due, in Unix time; 0 before the first";
    registered(Gauge::new("clicktally_billing_night_done_timestamp_seconds", help).expect(FIXED))
});

/// What one node needs to bill a night.
pub struct NightDuty {
    pub config: Config,
    pub schedule: Schedule,
    pub database: Database,
    pub own: OwnCluster,
    pub clock: Arc<dyn Clock>,
}

/// Runs on every node with the archive role, until stopped.
pub async fn run(duty: NightDuty, halts: Arc<Halts>, mut stop: watch::Receiver<bool>) {
    let mut backoff = Backoff::growing(RETRY_MIN, RETRY_MAX);
    loop {
        let ended = tokio::select! {
            ended = duty.run_if_due() => ended,
            _ = stop.wait_for(|stop| *stop) => return,
        };
        let pause = match ended {
            Ok(()) => {
                halts.works(Part::Nights);
                backoff = Backoff::growing(RETRY_MIN, RETRY_MAX);
                LOOK_INTERVAL
            }
            Err(error) => {
                if error.next_move() == NextMove::Retry {
                    tracing::warn!(%error, "the night of billing was interrupted; it is tried again");
                } else {
                    halts.halted(Part::Nights, &error);
                }
                backoff.after(NextMove::Retry)
            }
        };
        if retry::pause(pause, &mut stop).await.is_none() {
            return;
        }
    }
}

impl NightDuty {
    /// The newest night, unless it is done. `/metrics` of every node shows how late it is.
    async fn due(&self) -> Result<Option<UnixMillis>, BillingError> {
        let due = self.schedule.due(self.clock.now_ms());
        let done = newest_done_night(&self.database).await?;
        DUE.set(seconds(due));
        DONE.set(seconds(done));
        Ok(due.filter(|due| done < Some(*due)))
    }

    async fn run_if_due(&self) -> Result<(), BillingError> {
        if self.due().await?.is_none() {
            return Ok(());
        }
        let Some(_session) = self.database.try_lock(AdvisoryLock::Nights).await? else { return Ok(()) };
        // Another node may have done it since.
        let Some(due) = self.due().await? else { return Ok(()) };
        require_owner(&self.database, (self.own)()).await?;
        begin_night(&self.database, due, self.config.node.id, self.clock.now_ms()).await?;
        let ended = self.bill().await;
        let outcome = ended.as_ref().map(Vec::as_slice).map_err(ToString::to_string);
        end_night(&self.database, due, outcome.as_ref().map(|days| *days).map_err(String::as_str), self.clock.now_ms())
            .await?;
        ended.map(drop)
    }

    async fn bill(&self) -> Result<Vec<NightlyDay>, BillingError> {
        let config = &self.config;
        let key_file = &config.invoices.key_file;
        let nightly = Nightly {
            groups: config.cluster.groups,
            lateness_ms: config.event_time.lateness_ms(),
            key: if key_file.is_empty() { None } else { Some(proofs::read_key(key_file.as_ref())?) },
            retain_final_ms: config.event_time.retain_final_ms,
            restates_reports: config.reports.follows_batch,
        };
        let store = ArchiveStore::open(&config.archive_location())?;
        let (log, clock) = (config.log.connection(), self.clock.as_ref());
        let options =
            wait_for_inputs(&self.database, &log, nightly.groups, INPUTS_DEADLINE, config.batch_options(), clock)
                .await?;
        run_night(&self.database, &store, &nightly, &options, clock).await
    }
}

/// 0 for none.
#[allow(clippy::cast_precision_loss)]
fn seconds(at_ms: Option<UnixMillis>) -> f64 {
    at_ms.unwrap_or(0) as f64 / 1_000.0
}
