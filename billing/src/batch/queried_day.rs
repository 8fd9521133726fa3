//! Counts a day by SQL, shard by shard: the reference that the faster way is held against.

use std::sync::Arc;

use clicktally_archive::{ArchiveStore, require_hash};
use clicktally_database::billing::ManifestFile;
use clicktally_database::{Database, Day};
use futures::StreamExt;

use super::cell_columns::cells_of;
use super::clicks_sql::{ShardQuery, by_shard};
use super::counted_day::{CountedDay, UncountedDay};
use super::day_verdicts::DayVerdicts;
use super::options::BatchOptions;
use super::texts::ArrivedTexts;
use super::totals::StagedTotals;
use crate::error::BillingError;
use crate::off_thread::off_thread;

/// How often a day is begun if executors fail. Each time, those that do not answer are left out.
const ATTEMPTS: u32 = 3;

pub(super) async fn query_day(uncounted: UncountedDay<'_>) -> Result<CountedDay, BillingError> {
    let UncountedDay { store, day, files, options, .. } = uncounted;
    verify_files(store, files).await?;
    let mut attempt = 1;
    loop {
        match count_day(uncounted).await {
            Err(BillingError::Query(error)) if options.executors.is_some() && attempt < ATTEMPTS => {
                tracing::warn!(%day, attempt, %error, "a query failed on the executors, so the day is counted again");
                attempt += 1;
            }
            counted => return counted,
        }
    }
}

/// Has cells of its own, so nothing is left of an attempt that failed.
async fn count_day(uncounted: UncountedDay<'_>) -> Result<CountedDay, BillingError> {
    let UncountedDay { database, store, day, files, verdicts, terms, options } = uncounted;
    let texts = ArrivedTexts::read(store, day, files, options).await?;
    texts.keep(database).await?;
    let without_id = texts.without_id(database).await?;
    let mut counted = CountedDay::default();
    let mut rows_in_cells = 0;
    for (_, files) in by_shard(files) {
        let mut query = ShardQuery::open(store, &files, day.start_ms()..day.end_ms(), options).await?;
        query.leave_out(&without_id);
        query.judge_by(verdicts).await?;
        let (set_aside, in_cells) = query.rows().await?;
        counted.set_aside += set_aside;
        rows_in_cells += in_cells;
        let mut pieces = query.cells(terms).await?;
        while let Some(piece) = pieces.next().await {
            let cells = counted.cells.clone();
            off_thread(move || cells.add(&cells_of(&piece?)?)).await?;
        }
    }
    // An engine that loses a part of a plan, or carries one out twice, must not change a bill.
    let StagedTotals { clicks, invalid_clicks, duplicates, .. } = counted.cells.totals();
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

/// Opens files for questions about the clicks of a day, which are then those that a run counts.
pub(crate) async fn query_as_billed(
    database: &Database,
    store: &ArchiveStore,
    (day, files): (Day, &[&ManifestFile]),
    verdicts: &Arc<DayVerdicts>,
    options: &BatchOptions,
) -> Result<ShardQuery, BillingError> {
    let mut query = ShardQuery::open(store, files, day.start_ms()..day.end_ms(), options).await?;
    query.leave_out(&ArrivedTexts::of(query.texts().await?)?.without_id(database).await?);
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
