//! Prices the imported clicks of a day before its bill does, so that budgets know them.
//!
//! An import may repeat clicks that the stream has charged already. A copy is always in the shard of its click, so the
//! posted clicks are read only in the shards that have imports.

use std::collections::BTreeMap;
use std::ops::Range;

use clicktally_archive::work::{Context, Task, Work, pieces_of};
use clicktally_archive::{ArchiveError, ArchiveStore};
use clicktally_database::billing::imported_lines::{ImportedPart, UnpricedDay, imported_parts, set_imported_lines};
use clicktally_database::billing::unknown_campaigns::assignments_of_day;
use clicktally_database::billing::{DayAccount, DayBudgets, IMPORTS, files_for_day};
use clicktally_database::{Database, Day};
use clicktally_proto::clock::Clock;
use clicktally_proto::identity::shard_key::ShardId;
use serde::{Deserialize, Serialize};

use super::count::{Count, CountedDay};
use super::day_clicks::{DayClicks, each_copy};
use super::options::BatchOptions;
use super::verdicts::RunFiles;
use crate::error::BillingError;

/// Counts the imported first copies with these offsets.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct CountImported {
    day: Day,
    offsets: BTreeMap<ShardId, Range<u64>>,
}

impl Task for CountImported {
    const STAGE: &'static str = "imported";
    const IS_KEPT: bool = false;
    type Output = u64;

    fn run(self, context: &mut Context<'_>) -> Result<u64, ArchiveError> {
        each_copy(context, self.day, &mut |copy, outputs| {
            let place = copy.click.place;
            let is_wanted = || self.offsets.get(&place.partition).is_some_and(|range| range.contains(&place.offset));
            if place.generation == IMPORTS && copy.is_first() && is_wanted() {
                Count::add(copy, outputs);
            }
        })
    }
}

/// Replaces the day's imported lines. Safe to repeat, but only one process at a time may call it.
///
/// # Errors
/// Any error of a batch run. The day then stays unpriced.
#[clicktally_proto::boxed]
pub async fn price_imports(
    database: &Database,
    store: &ArchiveStore,
    unpriced: UnpricedDay,
    options: &BatchOptions,
    clock: &dyn Clock,
) -> Result<(), BillingError> {
    let day = unpriced.day;
    let parts = imported_parts(database, day, Day::of(clock.now_ms()).unwrap_or(day)).await?;
    let mut accounts = Vec::new();
    if !parts.is_empty() {
        let work = options.open(database, store).await?;
        accounts = accounts_of(&work, day, &parts).await?;
        work.close_part().await;
    }
    Ok(set_imported_lines(database, unpriced, &accounts).await?)
}

/// The accounts of each part, with its newest import.
async fn accounts_of(work: &Work, day: Day, parts: &[ImportedPart]) -> Result<Vec<(i64, DayAccount)>, BillingError> {
    let mut files = RunFiles::of(files_for_day(&work.database, day, work.options.margin_ms).await?);
    files.clicks.retain(|file| parts.iter().any(|part| part.offsets.contains_key(&file.shard)));
    files.clicks = work.with_repeats(day, files.clicks).await?;
    files.assignments = assignments_of_day(&work.database, day).await?;
    let (clicks, terms) = (DayClicks::of(work, day, &files, false).await?, work.terms_since(day).await?);
    let mut accounts = Vec::new();
    for ImportedPart { newest_import, offsets } in parts {
        let task = CountImported { day, offsets: offsets.clone() };
        let tasks = clicks.parts(work, None).await?.into_iter().map(|part| part.with(day, task.clone())).collect();
        let counted = work.run(tasks).await?;
        let merged = CountedDay::merge(work, day, pieces_of(&counted, (0, 0)), &terms, Default::default()).await?;
        let priced = merged.bill(work, day, &terms, &DayBudgets::default()).await?.accounts;
        accounts.extend(priced.into_iter().map(|account| (*newest_import, account)));
    }
    Ok(accounts)
}
