//! One nightly run: bills every day that has clicks which no final run covers.

use std::collections::BTreeSet;

use clicktally_archive::work::Work;
use clicktally_archive::{ArchiveStore, match_later_posts};
use clicktally_billing_fraud::{Reviewer, train_if_due};
use clicktally_database::billing::NightlyDay;
use clicktally_database::billing::day_accounts::days_with_room;
use clicktally_database::billing::unknown_campaigns::has_only_other_payers;
use clicktally_database::reports::publishers::Recount;
use clicktally_database::reports::{Purpose, days_to_restate};
use clicktally_database::{Database, Day};
use clicktally_proof::SigningKey;
use clicktally_proto::clock::Clock;
use clicktally_proto::identity::shard_key::Partitioner;
use clicktally_proto::next_move::NextMove;

use super::plan::plan_night;
use crate::batch::{BatchOptions, run_in};
use crate::deferral::Deferral;
use crate::error::{BillingError, repeat_after_losses};
use crate::invoice::{Override, finalize};
use crate::proofs::prove_in;
use crate::publishers::file_publishers_in;
use crate::recalculation::{recalculate_in, repair_reports, require_released, show_amounts_in};
use crate::reconcile::{ReconciliationSummary, count_with_evidence, reconcile_in};

/// What a nightly run needs besides PostgreSQL and the archive.
pub struct Nightly {
    pub groups: u16,
    /// Allowed lateness: how long after a day's end its windows accept clicks.
    pub lateness_ms: u64,
    /// The key that signs proofs. With `None`, no proofs are made.
    pub key: Option<SigningKey>,
    /// For how long nodes answer for a final minute from memory.
    pub retain_final_ms: u64,
    /// Whether reports are restated to the batch's counts.
    pub restates_reports: bool,
    /// Reviews each day for fraud before it is billed, and trains the models.
    pub reviewer: Reviewer,
    /// The limits for deferring late clicks. With `None`, late clicks are billed at once.
    pub deferral: Option<Deferral>,
}

/// Reviews, runs, reconciles, finalises, proves and restates each day, then trains the weekly model.
/// Repeating it is harmless, whatever it did before. [`super::wait_for_inputs`] comes first, and has the options.
///
/// # Errors
/// `NightBrokeOff`, after all days were tried. A day that needs an operator is only named with its reason. `Database`.
#[clicktally_proto::boxed]
pub async fn run_night(
    database: &Database,
    store: &ArchiveStore,
    nightly: &Nightly,
    options: &BatchOptions,
    clock: &dyn Clock,
) -> Result<Vec<NightlyDay>, BillingError> {
    let planned = plan_night(database, nightly.deferral, clock.now_ms()).await?;
    let days = close_days(database, store, nightly, options, &planned, clock).await?;
    if let Err(error) = train_if_due(database, store, &nightly.reviewer, &options.reading(), clock).await {
        tracing::error!(%error, "no fraud model was trained; the next nightly run tries again");
    }
    Ok(days)
}

/// Takes these days through the steps of [`run_night`], whether or not their late clicks could wait. Without a deferral,
/// it also takes the final days whose budgets they free.
///
/// # Errors
/// As [`run_night`].
#[clicktally_proto::boxed]
pub async fn close_days(
    database: &Database,
    store: &ArchiveStore,
    nightly: &Nightly,
    options: &BatchOptions,
    due: &[Day],
    clock: &dyn Clock,
) -> Result<Vec<NightlyDay>, BillingError> {
    let (mut days, mut first_error) = (Vec::new(), None);
    let mut due = BTreeSet::from_iter(due.iter().copied());
    let mut repeated = BTreeSet::new();
    while let Some(day) = due.pop_first() {
        days.retain(|earlier: &NightlyDay| earlier.day != day);
        let mut of_night = NightlyDay { day, clicks: 0, is_final: false, reason: None };
        // Open and close the work for each day separately: an erasure waits for open work, and a day's temporary
        // objects take space until it is closed.
        let closed = repeat_after_losses!(async {
            let partitioner = Partitioner::new(nightly.groups);
            match_later_posts(database, store, partitioner, day).await?;
            close_day(options.open(database, store).await?, nightly, options, &mut of_night, clock).await?;
            // The run may have read posts that were archived meanwhile. The day is then due again.
            Ok::<_, BillingError>(match_later_posts(database, store, partitioner, day).await?)
        });
        if let Err(error) = closed {
            tracing::error!(%day, %error, "the nightly run goes on without this day, and is tried again");
            of_night.reason = (!of_night.is_final).then(|| error.to_string());
            first_error.get_or_insert(error);
        }
        days.push(of_night);
        if nightly.deferral.is_none() {
            let with_room = days_with_room(database).await?.into_iter();
            // Each day gets one further turn, so the night ends even if a day fails or verdicts keep coming.
            due.extend(with_room.filter(|day| days.iter().all(|tried| tried.day != *day) || repeated.insert(*day)));
        }
    }
    let caught_up = repeat_after_losses!(async { catch_up(options.open(database, store).await?, nightly).await });
    if let Some(cause) = first_error.or(caught_up.err()) {
        return Err(BillingError::NightBrokeOff { days, cause: Box::new(cause) });
    }
    Ok(days)
}

/// Bills one day. It returns only transient errors. The work is then dropped without cleanup, so that the next attempt
/// reuses the finished tasks.
async fn close_day(
    work: Work,
    nightly: &Nightly,
    options: &BatchOptions,
    of_night: &mut NightlyDay,
    clock: &dyn Clock,
) -> Result<(), BillingError> {
    let day = of_night.day;
    if !of_night.is_final {
        match bill_day(&work, nightly, options, of_night, clock).await {
            Ok(()) => (of_night.is_final, of_night.reason) = (true, None),
            Err(error) if error.next_move() == NextMove::Retry => return Err(error),
            Err(error) => {
                tracing::error!(%day, %error, "this day stays open until an operator acts");
                of_night.reason = Some(error.to_string());
            }
        }
    }
    // A permanent error is ignored here, because it recurs in `catch_up` after all days are billed.
    if let Err(error) = follow_bills(&work, nightly, Some(day)).await
        && error.next_move() == NextMove::Retry
    {
        return Err(error);
    }
    // A day that was restated has its amounts already.
    if let Err(error) = show_amounts_in(&work, day).await {
        tracing::warn!(%day, %error, "reports do not show the billed amounts yet; the nodes retry");
    }
    if of_night.is_final
        && let Err(error) = file_publishers_in(&work, day, Recount::IfRecent).await
    {
        tracing::warn!(%day, %error, "the report by publisher lacks this day; the nodes retry");
    }
    work.close_part().await;
    Ok(())
}

async fn catch_up(work: Work, nightly: &Nightly) -> Result<(), BillingError> {
    follow_bills(&work, nightly, None).await?;
    work.close().await;
    Ok(())
}

/// Proves the final runs that are not proven yet, and restates their reports. `only` limits this to one day. A day that
/// cannot be restated now waits for the next nightly run.
async fn follow_bills(work: &Work, nightly: &Nightly, only: Option<Day>) -> Result<(), BillingError> {
    if let Some(key) = &nightly.key {
        prove_in(work, key, only).await?;
    }
    let mut due = days_to_restate(&work.database).await?;
    due.retain(|(day, _)| nightly.restates_reports && only.is_none_or(|only| only == *day));
    let mut first_error = None;
    for (day, revision) in due {
        let restated = async {
            require_released(&work.database, day, nightly.groups, nightly.retain_final_ms).await?;
            recalculate_in(work, &[day], Purpose::FollowRun(revision)).await
        };
        match restated.await {
            Ok(_) => {}
            Err(error) if error.next_move() == NextMove::Retry => first_error = first_error.or(Some(error)),
            Err(error) => tracing::error!(%day, %error, "reports of this day do not show what was billed yet"),
        }
    }
    first_error.map_or(Ok(()), Err)
}

async fn bill_day(
    work: &Work,
    nightly: &Nightly,
    options: &BatchOptions,
    of_night: &mut NightlyDay,
    clock: &dyn Clock,
) -> Result<(), BillingError> {
    let day = of_night.day;
    nightly.reviewer.before_billing(work, day, clock).await?;
    count_with_evidence(work, day).await?;
    let (run, found) = loop {
        let run = run_in(work, day, options, clock).await?;
        of_night.clicks = run.unique_valid_clicks;
        let found = match reconcile_day(work, nightly, day).await {
            Err(BillingError::StreamExpired(_)) if has_only_other_payers(&work.database, day).await? => {
                let reason =
                    "the same clicks were reconciled before; only their campaigns or terms have changed".to_owned();
                let overriding = Override { by: "the nightly run".to_owned(), reason };
                return finalize(&work.database, day, nightly.lateness_ms, Some(&overriding), clock).await.map(drop);
            }
            found => found?,
        };
        // Run again if terms were backdated meanwhile, because they would otherwise need a memo.
        if !work.takes_backdated_terms(day).await? {
            break (run, found);
        }
    };
    if !found.is_whole() {
        let reasons = format!(
            "the stream has not reported {} of its {} clicks: does /readyz of a node name a halted window writer?",
            found.stream_pending, found.batch_clicks
        );
        return Err(BillingError::NotReady { day, reasons });
    }
    let step = work.options.progress.step("finalise", 1);
    finalize(&work.database, day, nightly.lateness_ms, None, clock).await?;
    step.finish_task();
    if run.clicks_without_terms > 0 {
        let (clicks, campaigns) = (run.clicks_without_terms, run.campaigns_without_terms);
        tracing::warn!(%day, clicks, ?campaigns, "nobody is billed for these clicks, because their campaigns had no terms: \
            `clicktally billing unknown-campaigns` lists those that are not written off");
    }
    Ok(())
}

/// Reconciles the day. If that fails or pages because reports have lost rows, it repairs the reports and reconciles
/// again.
async fn reconcile_day(work: &Work, nightly: &Nightly, day: Day) -> Result<ReconciliationSummary, BillingError> {
    let reconcile = || reconcile_in(work, day, Partitioner::new(nightly.groups));
    let found = reconcile().await;
    let is_doubted =
        found.as_ref().map_or_else(|error| error.next_move() != NextMove::Retry, ReconciliationSummary::pages);
    if is_doubted && repair_reports(work, day, (nightly.groups, nightly.retain_final_ms)).await? {
        return reconcile().await;
    }
    found
}
