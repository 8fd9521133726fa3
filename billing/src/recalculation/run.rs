//! One recalculation of some days.

use clicktally_database::reports::cold::{count_cold, warm};
use std::collections::BTreeMap;
use std::num::NonZero;

use clicktally_archive::ArchiveStore;
use clicktally_archive::work::{Part, Work, pieces_of};
use clicktally_archive_file::records::each_in_piece;
use clicktally_database::billing::expired_files::require_unexpired;
use clicktally_database::billing::known_files::lost_clicks;
use clicktally_database::billing::{archived_days, files_of_run, log_gaps};
use clicktally_database::catalog::terms_since;
use clicktally_database::export::Export;
use clicktally_database::reports::{Purpose, Recalculated, Recalculation, reports_have_clicks};
use clicktally_database::{Database, Day};
use clicktally_proto::event_time::Minute;
use clicktally_proto::fault;
use futures::TryStreamExt;

use super::differing_rows::{MEMORY_FACTOR, Restate, differing_row};
use crate::batch::{BatchOptions, ByCampaign, CountedDay, DayClicks, RunFiles, export};
use crate::bill::TermsTimeline;
use crate::error::BillingError;
use crate::reconcile::gaps_in;

/// All days change in one transaction, so PostgreSQL needs room for all of them.
const COLD_DAYS_MAX: i64 = 7;
const WRITING: &str = "write reports";

#[derive(Debug, Clone)]
pub struct RecalculationOptions {
    pub batch: BatchOptions,
    /// So many tasks run at once, at least. The result is the same for any number.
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
    if count_cold(database, days).await? > COLD_DAYS_MAX {
        let reason = format!(
            "PostgreSQL would have to load more than {COLD_DAYS_MAX} days from the archive at once: name a shorter range"
        );
        return Err(BillingError::NotRecalculable { day: *first, reason });
    }
    let archived = archived_days(database).await?;
    // A day without clicks may lie between others. One that only the reports have must not lose its counts.
    let is_any_archived = days.iter().any(|day| archived.contains(day));
    for &day in days.iter().filter(|day| !archived.contains(day) && !matches!(purpose, Purpose::FollowRun(_))) {
        require_unexpired(database, day).await?;
        if !is_any_archived || reports_have_clicks(database, day).await? {
            return Err(BillingError::NotRecalculable { day, reason: "the archive has no clicks of it".to_owned() });
        }
    }
    let terms = TermsTimeline::new(terms_since(database, *first).await?);
    // Roll-ups need not wait while the days are counted.
    let mut counted = Vec::new();
    for &day in days {
        let clicks = DayClicks::of(work, day, &files_of(work, day, purpose).await?, false).await?;
        counted.push((day, CountedDay::of(work, day, &clicks, &terms).await?.cells, clicks.packed));
    }
    let mut warm = warm(database, days).await?;
    // Only a decision replaces what the stream said of a day.
    if let Some(lost) = warm.lost.take().filter(|_| !matches!(purpose, Purpose::Restate(_))) {
        return Err(lost.into());
    }
    let minutes = Minute::of(first.start_ms())..Minute::of(last.end_ms());
    let mut recalculation = Recalculation::begin(database, minutes, purpose).await?;
    for (day, cells, packed) in counted {
        let (inputs, terms) =
            (vec![cells, export(work, day, Export::ShownRows).await?], ByCampaign::terms_of(day, &terms));
        let task = |part: Part| {
            let restate = Restate(terms.within(&part.keys));
            part.with(day, restate)
        };
        let compared = work.run(work.parts(day, inputs, MEMORY_FACTOR).await?.into_iter().map(task).collect()).await?;
        let mut texts = BTreeMap::new();
        let mut names = work.read(&packed.names);
        while let Some(pieces) = names.try_next().await? {
            let named = each_in_piece(&pieces).map(|(_, mut fields)| {
                fields.number();
                (fields.number(), fields.text().to_owned())
            });
            texts.extend(named.filter(|name| !packed.rules.texts_without_id.contains(name)));
        }
        let (_step, mut read) = (work.options.progress.step(WRITING, 0), work.read(&pieces_of(&compared, (0, 0))));
        while let Some(pieces) = read.try_next().await? {
            let mut rows = Vec::from_iter(each_in_piece(&pieces).map(|(_, fields)| differing_row(fields)));
            for window in rows.iter_mut().map(|row| &mut row.window) {
                let text_of = |id| texts.get(&id).cloned().unwrap_or_default();
                (window.ad_text, window.campaign_text) = (text_of(window.ad_id), text_of(window.campaign_id));
            }
            recalculation.add_differing(&rows).await?;
        }
    }
    let step = work.options.progress.step(WRITING, 1);
    fault::point("stage.write reports");
    let difference = recalculation.finish().await?;
    step.finish_task();
    warm.release().await;
    let Recalculated { changed_windows, clicks_before, clicks_after, .. } = difference;
    tracing::info!(%first, %last, changed_windows, clicks_before, clicks_after, "counted again");
    Ok(difference)
}

async fn files_of(work: &Work, day: Day, purpose: Purpose<'_>) -> Result<RunFiles, BillingError> {
    let database = &work.database;
    // What was billed counts, also behind a gap: the numbers of the stream are kept.
    if let Purpose::FollowRun(revision) = purpose {
        return Ok(RunFiles::of(files_of_run(database, day, revision).await?));
    }
    let files = RunFiles::of_day(work, day).await?;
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
