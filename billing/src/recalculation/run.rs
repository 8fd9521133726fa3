//! One recalculation of some days.

use clicktally_archive::ArchiveStore;
use clicktally_database::billing::expired_files::require_unexpired;
use clicktally_database::billing::known_files::lost_clicks;
use clicktally_database::billing::{archived_days, files_of_run, log_gaps};
use clicktally_database::catalog::all_terms;
use clicktally_database::reports::{Purpose, Recalculated, Recalculation, reports_have_clicks};
use clicktally_database::{Database, Day};
use clicktally_proto::event_time::Minute;
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt};

use super::cells::rows_of;
use crate::batch::{BatchOptions, CountedDay, CountedFor, RunFiles, UncountedDay, scan_day};
use crate::bill::{TermsInterval, TermsTimeline};
use crate::error::BillingError;
use crate::reconcile::gaps_in;

#[derive(Debug, Clone)]
pub struct RecalculationOptions {
    pub batch: BatchOptions,
    /// Days that are counted at once. The result is the same for any number.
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
    assert!(days.windows(2).all(|pair| pair[0].end_ms() == pair[1].start_ms()), "the days follow each other");
    assert!(days.len() == 1 || !matches!(purpose, Purpose::FollowRun(_)), "a run is of one day");
    let (Some(first), Some(last)) = (days.first(), days.last()) else { return Ok(Recalculated::default()) };
    let _held = database.hold_archive_files().await?;
    let archived = archived_days(database).await?;
    // A day without clicks may lie between others. One that only the reports have must not lose its counts.
    let is_any_archived = days.iter().any(|day| archived.contains(day));
    for &day in days.iter().filter(|day| !archived.contains(day) && !matches!(purpose, Purpose::FollowRun(_))) {
        require_unexpired(database, day).await?;
        if !is_any_archived || reports_have_clicks(database, day).await? {
            return Err(BillingError::NotRecalculable { day, reason: "the archive has no clicks of it".to_owned() });
        }
    }
    let terms = TermsTimeline::new(all_terms(database).await?);
    let recount = Recount { database, store, options: &options.batch, purpose, intervals: terms.intervals() };
    let counted = futures::stream::iter(days.to_vec()).map(|day| recount.count(day)).buffered(options.workers.max(1));
    replace_rows(database, (*first, *last), counted.boxed(), &terms, purpose).await
}

/// Gives reports the cells that the final run of this revision has counted. [`super::require_released`] holds.
pub(crate) async fn follow_run(
    database: &Database,
    (day, revision): (Day, i32),
    counted: CountedDay,
) -> Result<Recalculated, BillingError> {
    let terms = TermsTimeline::new(all_terms(database).await?);
    let counted = futures::stream::iter([Ok(counted)]).boxed();
    replace_rows(database, (day, day), counted, &terms, Purpose::FollowRun(revision)).await
}

async fn replace_rows(
    database: &Database,
    (first, last): (Day, Day),
    mut days: BoxStream<'_, Result<CountedDay, BillingError>>,
    terms: &TermsTimeline,
    purpose: Purpose<'_>,
) -> Result<Recalculated, BillingError> {
    // Roll-ups need not wait while the first day is counted.
    let mut next = days.try_next().await?;
    let minutes = Minute::of(first.start_ms())..Minute::of(last.end_ms());
    let mut recalculation = Recalculation::begin(database, minutes, purpose).await?;
    while let Some(day) = next {
        let mut pieces = day.cells.pieces();
        while let Some(cells) = pieces.try_next().await? {
            recalculation.add(&rows_of(&cells, terms, &day.texts)).await?;
        }
        next = days.try_next().await?;
    }
    let difference = recalculation.finish().await?;
    let Recalculated { changed_windows, clicks_before, clicks_after, .. } = difference;
    tracing::info!(%first, %last, changed_windows, clicks_before, clicks_after, "counted again");
    Ok(difference)
}

/// What the days have in common.
struct Recount<'a> {
    database: &'a Database,
    store: &'a ArchiveStore,
    options: &'a BatchOptions,
    purpose: Purpose<'a>,
    intervals: Vec<TermsInterval>,
}

impl Recount<'_> {
    async fn files(&self, day: Day) -> Result<RunFiles, BillingError> {
        // What was billed counts, also behind a gap: the numbers of the stream are kept.
        if let Purpose::FollowRun(revision) = self.purpose {
            return Ok(RunFiles::of(files_of_run(self.database, day, revision).await?));
        }
        let files = RunFiles::of_day(self.database, self.store, day, self.options).await?;
        let skipped = gaps_in(&files.clicks, log_gaps(self.database).await?);
        if let Some(gap) = skipped.first().or(lost_clicks(self.database, day).await?.first()) {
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

    async fn count(&self, day: Day) -> Result<CountedDay, BillingError> {
        let Recount { database, store, options, .. } = *self;
        let files = self.files(day).await?;
        let verdicts = &files.read_verdicts(store, options).await?;
        let (files, terms) = (&files.clicks, &self.intervals);
        scan_day(UncountedDay { database, store, day, files, verdicts, terms, options }, CountedFor::Reports).await
    }
}
