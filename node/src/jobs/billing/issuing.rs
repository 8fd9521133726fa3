//! Issues the invoices of a period, for the command line and for the page.

use std::sync::Arc;
use std::time::Duration;

use clicktally_archive::ArchiveStore;
use clicktally_archive::work::Progress;
use clicktally_billing::batch::BatchOptions;
use clicktally_billing::issue::{IssuedRun, issue};
use clicktally_billing::nights::{Nightly, close_days, wait_for_inputs, wait_until_due_days_known};
use clicktally_billing::proofs::{UnprovenRun, prove, read_key};
use clicktally_billing::{BillingError, Period};
use clicktally_database::audit::last_backup::last_backup;
use clicktally_database::billing::due_before_issue;
use clicktally_database::billing::unknown_campaigns::unknown_campaigns;
use clicktally_database::{AdvisoryLock, Database, Day};
use clicktally_proto::clock::{Clock, SystemClock};

use super::nights::nightly;
use crate::backup::archive_copy_in;
use crate::config::Config;

/// What the invoices of the days through `last` lack until a person acts.
#[clicktally_proto::boxed]
pub async fn invoice_warnings(database: &Database, config: &Config, last: Day) -> Vec<String> {
    let mut warnings = Vec::new();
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

/// Bills all that was accepted before this call and changes the period's invoices. It is not recorded as a nightly run,
/// because the schedule would then skip the later days.
async fn bill_due_days(
    database: &Database,
    store: &ArchiveStore,
    config: &Config,
    period: Period,
    wait: Duration,
    progress: &Arc<Progress>,
) -> Result<(), BillingError> {
    let (log, groups, last) = (config.log.connection(), config.cluster.groups, period.last());
    wait_until_due_days_known(database, &log, groups, wait, &SystemClock).await?;
    if due_before_issue(database, period.first(), last).await?.is_empty() {
        return Ok(());
    }
    let reason = "some must be billed first, and a nightly run has not ended: try again later".to_owned();
    let night = tokio::time::timeout(wait, database.lock(AdvisoryLock::Nights)).await;
    let _night = night.map_err(|_| BillingError::PeriodOpen { last, reason })??;
    let nightly = Nightly { deferral: None, ..nightly(config, None).await? };
    let options = BatchOptions { progress: Arc::clone(progress), ..config.batch_options() };
    let options = wait_for_inputs(database, &log, groups, wait, options, &SystemClock).await?;
    // The run that held the lock may have billed some days.
    let due = due_before_issue(database, period.first(), last).await?;
    let days = Vec::from_iter(due.iter().map(|due| due.day));
    let closed = close_days(database, store, &nightly, &options, &days, &SystemClock).await?;
    // A day that has become due meanwhile is not in the list.
    let holds_up = |day| due.iter().find(|due| due.day == day).map_or(day <= last, |due| due.holds_up_issue);
    let awaited = closed.iter().filter(|closed| holds_up(closed.day));
    let reasons = Vec::from_iter(awaited.filter_map(|closed| closed.why_open()));
    if reasons.is_empty() {
        return Ok(());
    }
    let reason = format!("{}; follow docs/runbooks/nightly-run-late.md, and issue again", reasons.join("; "));
    Err(BillingError::PeriodOpen { last, reason })
}

/// Bills the days that are due, proves them, and issues. Also returns the days of the period that have no proof.
/// `config` has the agreed rules. `wait`: for a nightly run to end, and for the archive and the terms to catch up.
///
/// # Errors
/// Those of [`wait_for_inputs`], [`close_days`], [`prove`] and [`issue`]; `PeriodOpen` also if a due day stays open, or
/// if a nightly run does not end in time.
#[clicktally_proto::boxed]
pub async fn issue_period(
    database: &Database,
    store: &ArchiveStore,
    config: &Config,
    period: Period,
    wait: Duration,
    progress: &Arc<Progress>,
) -> Result<(IssuedRun, Vec<UnprovenRun>), BillingError> {
    let (last, clock, rules) = (period.last(), &SystemClock, config.invoices.rules());
    // A day is final for good, so an issue that is sure to be refused bills none.
    rules.check_seller()?;
    if clock.now_ms() >= last.end_ms() {
        Box::pin(bill_due_days(database, store, config, period, wait, progress)).await?;
    }
    let store = &with_backups(database, store, config).await?;
    let mut unproven = Vec::new();
    // An invoice never changes, so it has the signed root only if its days are proven before.
    if !config.invoices.key_file.is_empty() {
        let options = config.batch_options();
        unproven = prove(database, store, &options, &read_key(config.invoices.key_file.as_ref())?).await?.left_out;
    }
    unproven.retain(|run| (period.first()..=last).contains(&run.day));
    Ok((issue(database, store, period, &rules, clock).await?, unproven))
}
