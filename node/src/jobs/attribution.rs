//! Attributes conversions after each nightly run, on one node of the cluster. Billing never waits for it.
//!
//! *Reads* `billing.night`. *Writes* what [`attribute`] writes. *Promises*: every finished nightly run is followed by a
//! complete attribution. *On restart* it continues with the days that are still due.

use std::sync::{Arc, LazyLock};
use std::time::Duration;

use async_trait::async_trait;
use clicktally_archive::{ArchiveStore, wait_for_conversions, work};
use clicktally_billing::BillingError;
use clicktally_billing::attribution::{AttributedDay, AttributionOptions, attribute};
use clicktally_billing::batch::wait_until_terms_exported;
use clicktally_database::audit::require_owner;
use clicktally_database::billing::attribution::{newest_attributed_night, note_attributed_night};
use clicktally_database::billing::{newest_billed_night, newest_nights};
use clicktally_database::{AdvisoryLock, Database, Day, LockSession};
use clicktally_metrics::{FIXED, clamped, registered};
use clicktally_proto::clock::Clock;
use clicktally_proto::event_time::UnixMillis;
use clicktally_runtime::halts::Part;
use clicktally_runtime::job::{JobError, Plan, Progress};
use clicktally_runtime::retry::Backoff;
use prometheus::IntGauge;

use super::archive::Archiving;
use super::billing::stages::noting_stages;
use super::cluster_job::ClusterJob;
use crate::config::Config;
use crate::rules::with_rules;

const PART: Part = Part::Job { name: "attribution", consequence: "attribution reports lack new conversions" };
const LOOK_INTERVAL: Duration = Duration::from_secs(15);
const INPUTS_DEADLINE: Duration = Duration::from_secs(30 * 60);
const RETRY_MIN: Duration = Duration::from_secs(60);
const RETRY_MAX: Duration = Duration::from_secs(30 * 60);

static DONE: LazyLock<IntGauge> = LazyLock::new(|| {
    let help = "When the newest nightly run with a complete attribution was due, in Unix time; 0 before the first";
    registered(IntGauge::new("clicktally_attribution_done_timestamp_seconds", help).expect(FIXED))
});

pub(crate) struct Attribution(pub(crate) Archiving);

#[async_trait]
impl ClusterJob for Attribution {
    const LOCK: AdvisoryLock = AdvisoryLock::Attribution;

    fn plan(&self) -> Plan {
        Plan::every(LOOK_INTERVAL, PART).with_backoff(Backoff::growing(RETRY_MIN, RETRY_MAX))
    }

    async fn is_due(&mut self, database: &Database) -> Result<bool, JobError> {
        Ok(due_night(database).await?.is_some())
    }

    async fn run(&mut self, database: &Database, session: &mut LockSession) -> Result<Progress, JobError> {
        // Another node may have done it since.
        let Some(due) = due_night(database).await? else { return Ok(Progress::Done) };
        let Archiving { config, own, clock, .. } = &self.0;
        require_owner(database, own()).await?;
        let night = newest_nights(database, 2).await?.into_iter().find(|night| night.due_at_ms == due);
        let progress = Arc::new(work::Progress::after(night.map(|night| night.stages).unwrap_or_default()));
        let attributing =
            attribute_archived(config, database, session, None, INPUTS_DEADLINE, &progress, clock.as_ref());
        noting_stages(database, due, &progress, clock.as_ref(), attributing).await?;
        note_attributed_night(database, due).await?;
        Ok(Progress::Done)
    }
}

/// The newest nightly run that has billed what it can, unless it is attributed.
async fn due_night(database: &Database) -> Result<Option<UnixMillis>, BillingError> {
    let attributed = newest_attributed_night(database).await?;
    DONE.set(clamped(attributed.unwrap_or(0) / 1_000));
    Ok(newest_billed_night(database).await?.filter(|done| attributed < Some(*done)))
}

/// Waits until the archive has the conversions that are in Kafka now, and calls [`attribute`].
///
/// # Errors
/// `ArchiveBehind` after the deadline; those of [`attribute`].
#[clicktally_proto::boxed]
pub async fn attribute_archived(
    config: &Config,
    database: &Database,
    session: &mut LockSession,
    only: Option<Day>,
    deadline: Duration,
    progress: &Arc<work::Progress>,
    clock: &dyn Clock,
) -> Result<Vec<AttributedDay>, BillingError> {
    let config = with_rules(config, database).await?;
    let store = ArchiveStore::open_own(&config.archive_location(), database).await?;
    wait_for_conversions(database, &config.log.connection(), deadline).await?;
    // Any export tells the rule by which the cluster counts, however old it is.
    let terms = wait_until_terms_exported(database, config.cluster.groups, 0, deadline).await?;
    let mut batch = config.batch_options();
    (batch.max_ahead_ms, batch.progress) = (terms.max_ahead_ms, Arc::clone(progress));
    let options = AttributionOptions { batch, personal_days: config.personal_days() };
    attribute(database, session, &store, &options, only, clock).await
}
