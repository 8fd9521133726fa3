//! Issues the invoices of a period, for the command line and for the page.

use std::sync::Arc;
use std::time::Duration;

use clicktally_archive::ArchiveStore;
use clicktally_archive::work::Progress;
use clicktally_billing::issue::{IssuedRun, issue};
use clicktally_billing::proofs::{UnprovenRun, prove, read_key};
use clicktally_billing::{BillingError, Period};
use clicktally_database::audit::last_backup::last_backup;
use clicktally_database::billing::deferral::{deferred_days, has_late_records};
use clicktally_database::billing::peek_days_to_bill;
use clicktally_database::billing::unknown_campaigns::unknown_campaigns;
use clicktally_database::{AdvisoryLock, Database, Day};
use clicktally_proto::clock::{Clock, SystemClock};

use super::nights::bill_night;
use crate::backup::archive_copy_in;
use crate::config::Config;
use crate::rules::with_agreed_rules;

/// Whether late clicks wait on a day up to `last`, also some that no nightly run has seen yet.
async fn have_late_clicks(database: &Database, config: &Config, last: Day) -> Result<bool, BillingError> {
    Ok(deferred_days(database).await?.iter().any(|day| *day <= last)
        || config.nightly.defers_late_clicks && has_late_records(database, last).await?)
}

/// What the invoices of the days through `last` lack. `last_final`: the days through it are final. A later day always has
/// unbilled clicks, and the caller names it as open.
#[clicktally_proto::boxed]
pub async fn invoice_warnings(database: &Database, config: &Config, last: Day, last_final: Option<Day>) -> Vec<String> {
    let mut warnings = Vec::new();
    if let Some(last_final) = last_final {
        warnings.extend(unbilled_warning(database, config, last_final).await);
    }
    match unknown_campaigns(database, Some(last), 1).await {
        Ok(open) => warnings.extend(open.largest.first().map(|largest| {
            format!(
                "nobody is billed for {} clicks of unknown campaigns, such as '{}': `clicktally billing unknown-campaigns` \
                 lists them for a decision",
                open.clicks, largest.campaign_id
            )
        })),
        Err(error) => warnings.push(format!("it is unknown whether all clicks have a campaign: {error}")),
    }
    warnings.extend(config.invoices.payment_warning());
    warnings
}

/// An invoice has only what is billed. This says whether clicks or verdicts of the days up to `last` are missing from it.
async fn unbilled_warning(database: &Database, config: &Config, last: Day) -> Option<String> {
    let warning = async {
        if have_late_clicks(database, config, last).await? {
            return Ok(Some(
                "late clicks are waiting, and these amounts lack them: the next issue bills them".to_owned(),
            ));
        }
        let days = peek_days_to_bill(database, Day::of(last.end_ms()).unwrap_or(last)).await?;
        Ok::<_, BillingError>(days.first().map(|first| {
            let days = match days.len() {
                1 => first.to_string(),
                count => format!("{count} days, such as {first},"),
            };
            format!(
                "clicks or verdicts of {days} are not billed yet, and not on these invoices. \
                 `clicktally billing night --late-clicks` bills them for the next invoices that you issue"
            )
        }))
    };
    let unknown = |error| Some(format!("it is unknown whether all clicks and verdicts are billed: {error}"));
    warning.await.unwrap_or_else(unknown)
}

/// The copy in the backups may be absent only until the first backup.
async fn with_backups(
    database: &Database,
    store: &ArchiveStore,
    config: &Config,
) -> Result<ArchiveStore, BillingError> {
    if config.archive.backups.is_empty() {
        return Ok(store.clone());
    }
    match store.with_copy(&archive_copy_in(&config.archive.backups)).await {
        Err(_) if !last_backup(database).await?.is_some_and(|last| last.is_taken) => Ok(store.clone()),
        with_copy => Ok(with_copy?),
    }
}

/// Bills the late clicks that wait, proves the days, and issues. Also returns the days of the period that have no proof.
/// `wait`: for another nightly run, and for the archive.
///
/// # Errors
/// Those of [`bill_night`], [`prove`] and [`issue`]; `PeriodOpen` also while another nightly run keeps late clicks waiting.
#[clicktally_proto::boxed]
pub async fn issue_period(
    database: &Database,
    store: &ArchiveStore,
    config: &Config,
    period: Period,
    wait: Duration,
    progress: &Arc<Progress>,
) -> Result<(IssuedRun, Vec<UnprovenRun>), BillingError> {
    let config = &with_agreed_rules(config, database).await?;
    let (last, clock) = (period.last(), &SystemClock);
    if clock.now_ms() >= last.end_ms() && have_late_clicks(database, config, last).await? {
        tracing::warn!("late clicks are waiting, so a nightly run bills them before the invoices are issued");
        let reason = "late clicks are waiting, and another nightly run has not ended: try again later".to_owned();
        let night = tokio::time::timeout(wait, database.lock(AdvisoryLock::Nights)).await;
        let _night = night.map_err(|_| BillingError::PeriodOpen { last, reason })??;
        bill_night(database, config, clock.now_ms(), Some(last), wait, progress, clock).await?;
    }
    let store = &with_backups(database, store, config).await?;
    let mut unproven = Vec::new();
    // An invoice never changes, so it has the signed root only if its days are proven before.
    if !config.invoices.key_file.is_empty() {
        let options = config.batch_options();
        unproven = prove(database, store, &options, &read_key(config.invoices.key_file.as_ref())?).await?.left_out;
    }
    unproven.retain(|run| (period.first()..=last).contains(&run.day));
    Ok((issue(database, store, period, &config.invoices.rules(), clock).await?, unproven))
}
