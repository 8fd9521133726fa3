//! One recalculation of some days.

use clicktally_database::billing::{archived_days, files_of_run, log_gaps};
use clicktally_database::catalog::all_terms;
use clicktally_database::reports::{Purpose, Recalculated, Recalculation, RecountedWindow, reports_have_clicks};
use clicktally_database::{Database, Day};
use clicktally_proto::event_time::Minute;
use futures::{StreamExt, TryStreamExt};
use tokio::sync::Mutex;

use super::cells::CellCounter;
use crate::archive::ArchiveStore;
use crate::batch::{BatchOptions, RunFiles, query_as_billed, verify_files};
use crate::bill::{TermsInterval, TermsTimeline};
use crate::error::BillingError;
use crate::reconcile::gaps_in;

/// Rows that are sent to PostgreSQL at once.
const ROWS_SENT: usize = 10_000;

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
pub async fn recalculate(
    database: &Database,
    store: &ArchiveStore,
    days: &[Day],
    options: &RecalculationOptions,
    purpose: Purpose<'_>,
) -> Result<Recalculated, BillingError> {
    assert!(days.windows(2).all(|pair| pair[0].end_ms() == pair[1].start_ms()), "the days follow each other");
    assert!(days.len() == 1 || !matches!(purpose, Purpose::FollowRun(_)), "a run is of one day");
    let (Some(first), Some(last)) = (days.first(), days.last()) else { return Ok(Recalculated::default()) };
    let minutes = Minute::of(first.start_ms())..Minute::of(last.end_ms());
    let _held = database.hold_archive_files().await?;
    let archived = archived_days(database).await?;
    // A day without clicks may lie between others. One that only the reports have must not lose its counts.
    let is_any_archived = days.iter().any(|day| archived.contains(day));
    for &day in days.iter().filter(|day| !archived.contains(day) && !matches!(purpose, Purpose::FollowRun(_))) {
        if !is_any_archived || reports_have_clicks(database, day).await? {
            return Err(BillingError::NotRecalculable { day, reason: "the archive has no clicks of it".to_owned() });
        }
    }
    let terms = TermsTimeline::new(all_terms(database).await?);
    let recount = Recount {
        database,
        store,
        options: &options.batch,
        purpose,
        intervals: terms.intervals(),
        counted: Mutex::new(Recalculation::begin(database, minutes).await?),
    };
    futures::stream::iter(days.to_vec())
        .map(|day| recount.count(day))
        .buffer_unordered(options.workers.max(1))
        .try_collect::<()>()
        .await?;
    let difference = recount.counted.into_inner().finish(purpose).await?;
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
    counted: Mutex<Recalculation>,
}

impl Recount<'_> {
    async fn files(&self, day: Day) -> Result<RunFiles, BillingError> {
        // What was billed counts, also behind a gap: the numbers of the stream are kept.
        if let Purpose::FollowRun(revision) = self.purpose {
            return Ok(RunFiles::of(files_of_run(self.database, day, revision).await?));
        }
        let files = RunFiles::of_day(self.database, self.store, day, self.options).await?;
        if let Some(gap) = gaps_in(&files.clicks, log_gaps(self.database).await?).first() {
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

    async fn count(&self, day: Day) -> Result<(), BillingError> {
        let files = self.files(day).await?;
        if files.clicks.is_empty() {
            return Ok(());
        }
        verify_files(self.store, &files.clicks).await?;
        let verdicts = files.read_verdicts(self.store, self.options).await?;
        let clicks: Vec<_> = files.clicks.iter().collect();
        let query = query_as_billed(self.database, self.store, (day, &clicks), &verdicts, self.options).await?;
        let mut clicks = query.clicks_by_cell(&self.intervals).await?;
        let mut counter = CellCounter::default();
        let mut rows: Vec<RecountedWindow> = Vec::new();
        while let Some(some) = clicks.next().await {
            rows.extend(counter.add(&some?)?);
            if rows.len() >= ROWS_SENT {
                self.counted.lock().await.add(&rows).await?;
                rows.clear();
            }
        }
        rows.extend(counter.end());
        Ok(self.counted.lock().await.add(&rows).await?)
    }
}
