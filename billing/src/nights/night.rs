//! One night: every day that has clicks beyond its final books.

use clicktally_archive::ArchiveStore;
use clicktally_billing_fraud::{Reviewer, train_if_due};
use clicktally_database::billing::{NightlyDay, days_to_bill};
use clicktally_database::reports::{Purpose, days_to_restate, has_read};
use clicktally_database::{Database, Day};
use clicktally_proof::SigningKey;
use clicktally_proto::clock::Clock;
use clicktally_proto::identity::shard_key::Partitioner;
use clicktally_proto::next_move::NextMove;

use crate::batch::{BatchOptions, BatchSummary, CountedDay, CountedFor, run_for};
use crate::error::BillingError;
use crate::invoice::finalize;
use crate::proofs::prove;
use crate::recalculation::{RecalculationOptions, follow_run, recalculate, require_released};
use crate::reconcile::reconcile;

/// What a night needs besides PostgreSQL and the archive.
pub struct Nightly {
    pub groups: u16,
    /// For how long after its end a day's windows take clicks.
    pub lateness_ms: u64,
    /// Signs proofs. `None`: none are made.
    pub key: Option<SigningKey>,
    /// For how long nodes answer for a final minute from memory.
    pub retain_final_ms: u64,
    /// Reports get the numbers of the batch.
    pub restates_reports: bool,
    /// Reviews each day for fraud before it is billed, and trains the models.
    pub reviewer: Reviewer,
}

/// Reviews, runs, reconciles, finalises and restates each day, then proves the days and trains the weekly model.
/// Repeating it is harmless, whatever it did before. [`super::wait_for_inputs`] comes first, and has the options.
///
/// # Errors
/// Only what may pass by itself. A day that needs an operator is named with its reason, and the others go on.
#[clicktally_proto::boxed]
pub async fn run_night(
    database: &Database,
    store: &ArchiveStore,
    nightly: &Nightly,
    options: &BatchOptions,
    clock: &dyn Clock,
) -> Result<Vec<NightlyDay>, BillingError> {
    let today = Day::of(clock.now_ms()).ok_or(BillingError::Overflow("the time"))?;
    let mut days = Vec::new();
    for day in days_to_bill(database, today).await? {
        let mut nightly_day = NightlyDay { day, clicks: 0, is_final: false, reason: None };
        match bill_day(database, store, nightly, options, &mut nightly_day, clock).await {
            Ok(()) => nightly_day.is_final = true,
            Err(error) if error.next_move() == NextMove::Retry => return Err(error),
            Err(error) => {
                tracing::error!(%day, %error, "this day stays open until an operator acts");
                nightly_day.reason = Some(error.to_string());
            }
        }
        days.push(nightly_day);
    }
    if let Some(key) = &nightly.key {
        prove(database, store, options, key).await?;
    }
    if nightly.restates_reports {
        restate(database, store, nightly, options).await?;
    }
    if let Err(error) = train_if_due(database, store, &nightly.reviewer, &options.reading(), clock).await {
        tracing::error!(%error, "no fraud model was trained; the next nightly run tries again");
    }
    Ok(days)
}

/// Gives reports the numbers of every final run that they do not show yet. A day that cannot have them now waits for
/// the next night.
async fn restate(
    database: &Database,
    store: &ArchiveStore,
    nightly: &Nightly,
    options: &BatchOptions,
) -> Result<(), BillingError> {
    let options = RecalculationOptions { batch: options.clone(), workers: 1 };
    for (day, revision) in days_to_restate(database).await? {
        let restated = async {
            require_released(database, day, nightly.groups, nightly.retain_final_ms).await?;
            recalculate(database, store, &[day], &options, Purpose::FollowRun(revision)).await
        };
        match restated.await {
            Ok(_) => {}
            Err(error) if error.next_move() == NextMove::Retry => return Err(error),
            Err(error) => tracing::error!(%day, %error, "reports of this day do not show what was billed yet"),
        }
    }
    Ok(())
}

async fn bill_day(
    database: &Database,
    store: &ArchiveStore,
    nightly: &Nightly,
    options: &BatchOptions,
    of_night: &mut NightlyDay,
    clock: &dyn Clock,
) -> Result<(), BillingError> {
    let day = of_night.day;
    nightly.reviewer.before_billing(database, store, day, &options.reading(), clock).await?;
    let purpose = if nightly.restates_reports { CountedFor::BillAndReports } else { CountedFor::Bill };
    let (summary, counted) = run_for(purpose, database, store, day, options, clock).await?;
    of_night.clicks = summary.unique_valid_clicks;
    let found = reconcile(database, store, day, options, Partitioner::new(nightly.groups)).await?;
    if !found.is_whole() {
        let reasons = format!(
            "the stream has not reported {} of its {} clicks: does /readyz of a node name a halted window writer?",
            found.stream_pending, found.batch_clicks
        );
        return Err(BillingError::NotReady { day, reasons });
    }
    finalize(database, day, nightly.lateness_ms, None, clock).await?;
    if let Some(counted) = counted
        && let Err(error) = restate_from(counted, database, &summary, nightly).await
    {
        tracing::warn!(%day, %error, "reports did not get the cells of the run; the day will be counted again for them");
    }
    Ok(())
}

/// Spares [`restate`] a second scan of the day, unless an operator's run has become final in the place of this one.
async fn restate_from(
    counted: CountedDay,
    database: &Database,
    summary: &BatchSummary,
    nightly: &Nightly,
) -> Result<(), BillingError> {
    let run = (summary.day, summary.revision);
    if days_to_restate(database).await?.contains(&run) && has_read(database, run, &summary.manifest_sha256).await? {
        require_released(database, summary.day, nightly.groups, nightly.retain_final_ms).await?;
        follow_run(database, run, counted).await?;
    }
    Ok(())
}
