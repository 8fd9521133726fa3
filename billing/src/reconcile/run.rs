//! One reconciliation of one day.

use clicktally_archive::ArchiveStore;
use clicktally_archive::work::{Dataset, Part, Work};
use clicktally_database::billing::known_files::lost_clicks;
use clicktally_database::billing::{
    LogGap, Reconciliation, amounts_by_currency, backdatings, differing_clicks, final_windows, log_gaps,
    newest_results, reconciled_before_loss,
};
use clicktally_database::reports::Placement;
use clicktally_database::reports::kept;
use clicktally_database::reports::tiering::HeldDays;
use clicktally_database::{Database, Day};
use clicktally_proto::fault;
use clicktally_proto::identity::shard_key::Partitioner;
use clicktally_proto::next_move::NextMove;

use super::compare::Repriced;
use super::day_evidence::{allowed_lateness_ms, gaps_in};
use super::evidence::FindEvidence;
use super::explain::Cause;
use super::final_before::FinalBefore;
use super::judgement::ComparedDay;
use super::summary::{ReconciliationSummary, report};
use super::windows::{Compare, Compared, MEMORY_FACTOR};
use crate::batch::{BatchOptions, ByCampaign, CountedDay, DayClicks, RunFiles};
use crate::error::BillingError;
use crate::report_rows::{Reading, ShownRows, late_clicks};

/// Compares the newest batch run of a day with what the stream reported of it, and replaces the day's differences.
/// `partitioner` is the cluster's.
///
/// # Errors
/// `NotRun` before the first batch run of the day; `RunOutdated`; `StreamExpired`.
#[clicktally_proto::boxed]
pub async fn reconcile(
    database: &Database,
    store: &ArchiveStore,
    day: Day,
    options: &BatchOptions,
    partitioner: Partitioner,
) -> Result<ReconciliationSummary, BillingError> {
    let work = options.open(database, store).await?;
    let summary = reconcile_in(&work, day, partitioner).await?;
    work.close().await;
    Ok(summary)
}

#[clicktally_proto::boxed]
pub(crate) async fn reconcile_in(
    work: &Work,
    day: Day,
    partitioner: Partitioner,
) -> Result<ReconciliationSummary, BillingError> {
    let mut held = HeldDays::hold(&work.reports, &[day]).await?;
    let summary = compare(work, &mut held, day, partitioner).await;
    held.release().await;
    summary
}

#[clicktally_proto::boxed]
async fn compare(
    work: &Work,
    held: &mut HeldDays,
    day: Day,
    partitioner: Partitioner,
) -> Result<ReconciliationSummary, BillingError> {
    let (database, max_ahead_ms) = (&work.database, work.options.max_ahead_ms);
    let mut run = newest_results(database, day).await?.ok_or(BillingError::NotRun(day))?;
    let files = RunFiles::of_run(database, day, run.revision).await?;
    let timeline = work.terms_since(day).await?;
    let clicks = DayClicks::of(work, day, &files, false).await?;
    let counted = CountedDay::of(work, day, &clicks, &timeline).await?;
    let terms = timeline.all();
    if counted.totals.clicks != run.unique_valid_clicks {
        if let Some(summary) = before_loss(database, day, run.revision, &files).await? {
            tracing::warn!(%day, "files of this day were given up, so this is its earlier reconciliation");
            report(&summary);
            return Ok(summary);
        }
        return Err(BillingError::RunOutdated { day, counted: run.unique_valid_clicks, found: counted.totals.clicks });
    }

    // Read the final windows before the rows, because the stream's writer is still running. A window that was final
    // before the read has all its rows.
    let mut final_before = FinalBefore::new(partitioner, &final_windows(database, day, partitioner).await?);
    let rows = ShownRows::of(work, held, day, Reading::Compare).await?;
    final_before.of_all = rows.source.cold_before;
    let gaps = gaps_in(&files.clicks, log_gaps(database).await?);
    let inputs = vec![counted.cells, rows.records, evidence(work, day, &clicks, &gaps).await?];
    let repriced = ByCampaign::new(Repriced::all(day, terms, &backdatings(database).await?));
    let task = |part: Part| {
        let compare = Compare {
            day,
            at_ms: held.since_ms,
            final_before: final_before.clone(),
            repriced: repriced.within(&part.keys),
            max_ahead_ms,
        };
        part.with(day, compare)
    };
    let compared = work.run(work.parts(day, inputs, MEMORY_FACTOR).await?.into_iter().map(task).collect()).await?;
    let Compared { campaigns, causes, files: differences } =
        compared.into_iter().map(|task| task.output).fold(Compared::default(), Compared::merge);
    held.scratch.extend_from_slice(&differences);
    let gaps = [gaps, lost_clicks(database, day).await?].concat();
    let (unbilled, batch_amounts) = (std::mem::take(&mut run.unbilled), std::mem::take(&mut run.amounts));
    let judgement = ComparedDay { day, campaigns, gaps, unbilled, terms, batch_amounts }.judge(max_ahead_ms)?;
    // If the stream's rows have expired, the day's clicks would look lost and page falsely, so report that instead.
    // Imported history needs no stream rows, and passes.
    let is_expired = kept(database).await?.minutes_since.start_ms() > day.start_ms();
    if is_expired && (judgement.summary.pages() || !judgement.summary.is_whole()) {
        return Err(BillingError::StreamExpired(day));
    }
    let step = work.options.progress.step("write differences", 1);
    let mut reconciliation = Reconciliation::begin(database, day).await?;
    if work.reports.placement() == Placement::Tables {
        reconciliation.copy_windows(&work.reports, &differences).await?;
    } else {
        let sums = Vec::from_iter(causes.into_iter().map(|(cause, sums)| (cause.as_str(), sums)));
        reconciliation.list_windows(&differences, &sums).await?;
    }
    reconciliation.add(&judgement.differences).await?;
    fault::point("stage.write differences");
    reconciliation.commit(&run, &judgement.amounts, &judgement.verdict).await?;
    step.finish_task();
    report(&judgement.summary);
    Ok(judgement.summary)
}

/// The stored reconciliation of a run that cannot be counted again.
async fn before_loss(
    database: &Database,
    day: Day,
    revision: i32,
    files: &RunFiles,
) -> Result<Option<ReconciliationSummary>, BillingError> {
    let Some((totals, unexplained_amounts)) = reconciled_before_loss(database, day, revision).await? else {
        return Ok(None);
    };
    let (causes, amounts) = (differing_clicks(database, day).await?, amounts_by_currency(database, day).await?);
    let of_cause = |cause: Cause| {
        causes
            .iter()
            .find(|(scope, name, _)| scope == cause.scope() && name == cause.as_str())
            .map_or(0, |found| found.2)
    };
    let gaps = [gaps_in(&files.clicks, log_gaps(database).await?), lost_clicks(database, day).await?].concat();
    Ok(Some(ReconciliationSummary {
        unexplained_amounts,
        amounts,
        ..ReconciliationSummary::new(day, totals, of_cause, &[], gaps)?
    }))
}

/// The clicks that only one side counts, as far as it is known why.
async fn evidence(work: &Work, day: Day, clicks: &DayClicks, gaps: &[LogGap]) -> Result<Dataset, BillingError> {
    let gaps = gaps.iter().map(|gap| (gap.log_generation, gap.shard, gap.offset_from..gap.offset_to)).collect();
    let task = FindEvidence { day, gaps, allowed_lateness_ms: allowed_lateness_ms(&work.database).await? };
    Ok(task.run(work, clicks, late_clicks(work, day).await?).await?)
}

/// Counts a day and finds its evidence in one pass. The bill and the reconciliation then reuse those tasks, unless
/// their inputs have changed. Only transient errors are returned, because those later steps report any error that needs
/// an operator.
#[clicktally_proto::boxed]
pub(crate) async fn count_with_evidence(work: &Work, day: Day) -> Result<(), BillingError> {
    let files = RunFiles::of_day(work, day).await?;
    let clicks = DayClicks::of(work, day, &files, true).await?;
    let gaps = gaps_in(&files.clicks, log_gaps(&work.database).await?);
    match evidence(work, day, &clicks, &gaps).await {
        Err(error) if error.next_move() == NextMove::Retry => Err(error),
        _ => Ok(()),
    }
}
