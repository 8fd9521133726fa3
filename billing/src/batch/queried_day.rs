//! Counts a day by SQL, shard by shard. This is the reference implementation against which the faster scan is checked.

use std::collections::BTreeMap;
use std::sync::Arc;

use clicktally_archive::day::ArrivedTexts;
use clicktally_archive::work::{Dataset, Work};
use clicktally_archive::{ArchiveStore, require_hash};
use clicktally_archive_file::records::Records;
use clicktally_archive_file::scan::SetAside;
use clicktally_database::billing::ManifestFile;
use clicktally_database::{Database, Day};
use futures::TryStreamExt;

use super::count::{CountedDay, Totals, allowed_lateness_ms};
use super::options::BatchOptions;
use super::verdicts::{RunFiles, by_shard};
use crate::bill::TermsTimeline;
use crate::engines::{DayVerdicts, ShardQuery};
use crate::error::BillingError;

#[clicktally_proto::boxed]
pub(super) async fn query_day(
    work: &Work,
    day: Day,
    run_files: &RunFiles,
    terms: &TermsTimeline,
    options: &BatchOptions,
) -> Result<CountedDay, BillingError> {
    let (store, files, intervals) = (&work.store, &run_files.clicks, terms.intervals());
    verify_files(store, files).await?;
    let verdicts = run_files.read_verdicts(store, options).await?;
    let without_id = arrived_texts(store, day, files, options).await?.without_id(&work.database, true).await?;
    let (mut set_aside, mut rows_in_cells, mut cells, mut records) =
        (SetAside::default(), 0, Dataset::new(), Records::default());
    let allowed_lateness_ms = allowed_lateness_ms(&work.database).await?;
    let step = work.options.progress.step("sql", by_shard(files).count() as u64);
    for (_, files) in by_shard(files) {
        let mut query = options.query(store, &files, day.start_ms()..day.end_ms()).await?;
        query.leave_out(&without_id);
        query.judge_by(&verdicts).await?;
        let (aside, in_cells) = query.rows().await?;
        set_aside += aside;
        rows_in_cells += in_cells;
        let mut pieces = query.cells(&intervals, &run_files.assignments, allowed_lateness_ms).await?;
        while let Some(piece) = pieces.try_next().await? {
            piece.into_iter().for_each(|cell| cell.put(&mut records));
            if work.is_full(&records) {
                cells.extend(work.upload(day, std::mem::take(&mut records)).await?);
            }
        }
        step.finish_task();
    }
    drop(step);
    cells.extend(work.upload(day, records).await?);
    let claimed_clicks = verdicts.within(day.start_ms()..day.end_ms()).await?;
    let counted = CountedDay::merge(work, day, cells, terms, (set_aside, claimed_clicks)).await?;
    // Check the row totals, so that an engine which drops or repeats a part of a query plan cannot change a bill.
    let Totals { clicks, invalid_clicks, duplicates, .. } = counted.totals;
    let rows_in_files = files.iter().map(|file| file.rows).sum();
    for (found, expected) in
        [(counted.set_aside.rows_read, rows_in_files), (clicks + invalid_clicks + duplicates, rows_in_cells)]
    {
        if found != expected {
            return Err(BillingError::RowsMissing { found, expected });
        }
    }
    Ok(counted)
}

/// The string ids in the files of all shards, each with its first arrival.
pub(crate) async fn arrived_texts(
    store: &ArchiveStore,
    day: Day,
    files: &[ManifestFile],
    options: &BatchOptions,
) -> Result<ArrivedTexts, BillingError> {
    let mut first_arrivals = BTreeMap::new();
    for (_, files) in by_shard(files) {
        for (first_ms, id, text) in options.query(store, &files, day.start_ms()..day.end_ms()).await?.texts().await?.0 {
            let first = first_arrivals.entry((id, text)).or_insert(first_ms);
            *first = first_ms.min(*first);
        }
    }
    Ok(ArrivedTexts(first_arrivals.into_iter().map(|((id, text), first_ms)| (first_ms, id, text)).collect()))
}

/// Opens files for SQL queries over exactly the clicks that a batch run of the day counts.
pub(crate) async fn query_as_billed(
    database: &Database,
    store: &ArchiveStore,
    (day, files): (Day, &[&ManifestFile]),
    verdicts: &Arc<DayVerdicts>,
    options: &BatchOptions,
) -> Result<Box<dyn ShardQuery>, BillingError> {
    let mut query = options.query(store, files, day.start_ms()..day.end_ms()).await?;
    query.leave_out(&query.texts().await?.without_id(database, false).await?);
    query.judge_by(verdicts).await?;
    Ok(query)
}

/// Compares every file with the hash that the manifest recorded.
pub(crate) async fn verify_files(store: &ArchiveStore, files: &[ManifestFile]) -> Result<(), BillingError> {
    for file in files {
        require_hash(file, store.sha256(&file.file).await?)?;
    }
    Ok(())
}
