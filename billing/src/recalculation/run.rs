//! One recalculation of some days, and the billed amounts of a day that is not counted again.

use std::num::NonZero;
use std::time::Duration;

use clicktally_archive::ArchiveStore;
use clicktally_archive::work::Work;
use clicktally_database::billing::expired_files::require_unexpired;
use clicktally_database::billing::known_files::lost_clicks;
use clicktally_database::billing::{archived_days, log_gaps};
use clicktally_database::reports::tiering::{HeldDays, incomplete_days};
use clicktally_database::reports::write::billed::mark_if_billed_as_spent;
use clicktally_database::reports::{
    Purpose, Recalculated, days_without_amounts, marks_time, reports_have_clicks, roll_up_day,
};
use clicktally_database::{Database, Day};

use super::day::Counted;
use super::replace::Replacement;
use crate::batch::{BatchOptions, ByCampaign, CountedDay, DayClicks, RunFiles};
use crate::error::BillingError;
use crate::reconcile::gaps_in;

/// A verdict may be in the archive some seconds before its mark is in PostgreSQL. A recalculation waits for such marks,
/// because their clicks would otherwise count twice.
const MARKS_DELAY: Duration = Duration::from_secs(5);

#[derive(Debug, Clone)]
pub struct RecalculationOptions {
    pub batch: BatchOptions,
    /// Minimum number of tasks that run at once. The result is the same for any number.
    pub workers: usize,
}

/// Counts days again, and replaces the rows that differ. The days follow each other, and [`super::require_released`]
/// holds for the last one.
///
/// # Errors
/// `NotRecalculable`, and whatever a batch run fails with. Nothing has changed then.
#[clicktally_proto::boxed]
pub async fn recalculate<'a>(
    database: &'a Database,
    store: &ArchiveStore,
    days: &[Day],
    options: &RecalculationOptions,
    purpose: Purpose<'a>,
) -> Result<Recalculated, BillingError> {
    let mut reading = options.batch.reading();
    reading.shards_at_once = reading.shards_at_once.max(NonZero::new(options.workers).unwrap_or(NonZero::<usize>::MIN));
    let work = Work::open(database, store, reading).await?;
    let difference = recalculate_in(&work, days, purpose).await?;
    work.close().await;
    Ok(difference)
}

#[clicktally_proto::boxed]
pub(crate) async fn recalculate_in<'a>(
    work: &'a Work,
    days: &[Day],
    purpose: Purpose<'a>,
) -> Result<Recalculated, BillingError> {
    assert!(days.windows(2).all(|pair| pair[0].end_ms() == pair[1].start_ms()), "the days follow each other");
    assert!(days.len() == 1 || !matches!(purpose, Purpose::FollowRun(_)), "a run is of one day");
    let (Some(first), Some(last)) = (days.first(), days.last()) else { return Ok(Recalculated::default()) };
    let database = &work.database;
    let archived = archived_days(database).await?;
    // A day without clicks may be between archived days. But a day that only the reports have must not lose its counts.
    let is_any_archived = days.iter().any(|day| archived.contains(day));
    for &day in days.iter().filter(|day| !archived.contains(day) && !matches!(purpose, Purpose::FollowRun(_))) {
        require_unexpired(database, day).await?;
        if !is_any_archived || reports_have_clicks(database, day).await? {
            return Err(BillingError::NotRecalculable { day, reason: "the archive has no clicks of it".to_owned() });
        }
    }
    let terms = work.terms_since(*first).await?;
    let incomplete = incomplete_days(database).await?;
    // Choose the files of all days before the first is counted, so that one time tells which marks they include.
    let mut chosen = Vec::new();
    for &day in days {
        let keeps_higher_rows =
            !matches!(purpose, Purpose::FollowRun(_)) && incomplete.iter().any(|incomplete| incomplete.day == day);
        chosen.push((day, files_of(work, day, purpose, keeps_higher_rows).await?, keeps_higher_rows));
    }
    if matches!(purpose, Purpose::Restate(_)) && chosen.iter().any(|(_, files, _)| !files.verdicts.is_empty()) {
        tokio::time::sleep(MARKS_DELAY).await;
    }
    let at_ms = marks_time(database).await?;
    let mut counted = Vec::new();
    for (day, files, keeps_higher_rows) in chosen {
        let clicks = DayClicks::of(work, day, &files, false).await?;
        let cells = CountedDay::of(work, day, &clicks, &terms).await?.cells;
        counted.push(Counted {
            cells,
            packed: clicks.packed,
            terms: ByCampaign::terms_of(day, &terms),
            assignments: files.assignments,
            keeps_higher_rows,
            at_ms,
        });
    }
    if !matches!(purpose, Purpose::Show) {
        roll_up_day(&work.reports, *last).await?;
    }
    let mut held = HeldDays::hold(&work.reports, days).await?;
    let replaced = Replacement { days, purpose: Some(purpose), counted }.run(work, &mut held).await;
    held.release().await;
    let difference = replaced?;
    let Recalculated { changed_windows, clicks_before, clicks_after, .. } = difference;
    tracing::info!(%first, %last, changed_windows, clicks_before, clicks_after, "counted again");
    Ok(difference)
}

/// Gives the reports of a final day its billed amounts. Does nothing if they have them, or are not summed up yet.
///
/// # Errors
/// `DayFileLost`; those of the database and of tasks. Nothing has changed then.
#[clicktally_proto::boxed]
pub async fn show_amounts(
    database: &Database,
    store: &ArchiveStore,
    day: Day,
    options: &BatchOptions,
) -> Result<(), BillingError> {
    if days_without_amounts(database).await?.contains(&day) {
        let work = options.open(database, store).await?;
        show_amounts_in(&work, day).await?;
        work.close_part().await;
    }
    Ok(())
}

#[clicktally_proto::boxed]
pub(crate) async fn show_amounts_in(work: &Work, day: Day) -> Result<(), BillingError> {
    let mut held = HeldDays::hold(&work.reports, &[day]).await?;
    let mut shown = Ok(());
    if days_without_amounts(&work.database).await?.contains(&day)
        && !mark_if_billed_as_spent(&work.database, day).await?
    {
        let replacement = Replacement { days: &[day], purpose: None, counted: Vec::new() };
        shown = replacement.run(work, &mut held).await.map(drop);
    }
    held.release().await;
    shown
}

/// Writes all files of a day again from its finest rows, which keep their counts.
///
/// # Errors
/// `DayFileLost` if one of those rows is lost. Nothing has changed then.
#[clicktally_proto::boxed]
pub(super) async fn sum_again(work: &Work, day: Day) -> Result<(), BillingError> {
    roll_up_day(&work.reports, day).await?;
    let mut held = HeldDays::hold(&work.reports, &[day]).await?;
    let summed = Replacement { days: &[day], purpose: None, counted: Vec::new() }.run(work, &mut held).await;
    held.release().await;
    summed.map(drop)
}

/// The files from which to recount a day. `allows_gaps` means that the recount lowers no row, so clicks that the
/// archive lacks do no harm.
async fn files_of(work: &Work, day: Day, purpose: Purpose<'_>, allows_gaps: bool) -> Result<RunFiles, BillingError> {
    let database = &work.database;
    // Follow the billed files even if they have a gap, because the stream's own counts are kept.
    if let Purpose::FollowRun(revision) = purpose {
        return RunFiles::of_run(database, day, revision).await;
    }
    let files = RunFiles::of_day(work, day).await?;
    if allows_gaps {
        return Ok(files);
    }
    let skipped = gaps_in(&files.clicks, log_gaps(database).await?);
    if let Some(gap) = skipped.first().or(lost_clicks(database, day).await?.first()) {
        let (shard, from, to) = (gap.shard.0, gap.offset_from, gap.offset_to);
        let reason = format!(
            "the archive may lack offsets {from} to {to} of shard {shard}, which {} gave up, and the stream may have \
             counted them",
            gap.decided_by
        );
        return Err(BillingError::NotRecalculable { day, reason });
    }
    Ok(files)
}
