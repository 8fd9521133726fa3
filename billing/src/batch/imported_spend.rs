//! Prices the imported clicks of a day before its bill does, so that budgets know them.
//!
//! It reads all clicks of the day, because an import may repeat clicks that the stream has charged already.

use clicktally_archive::work::{Context, Task, pieces_of};
use clicktally_archive::{ArchiveError, ArchiveStore};
use clicktally_database::billing::imported_spend::set_imported_spend;
use clicktally_database::billing::{BilledByCampaign, IMPORTS};
use clicktally_database::{Database, Day};
use serde::{Deserialize, Serialize};

use super::count::{Count, CountedDay};
use super::day_clicks::{DayClicks, each_copy};
use super::options::BatchOptions;
use super::verdicts::RunFiles;
use crate::bill::{Bill, bill};
use crate::error::BillingError;

#[derive(Serialize, Deserialize)]
pub(super) struct CountImported(Day);

impl Task for CountImported {
    const STAGE: &'static str = "imported";
    const IS_KEPT: bool = false;
    type Output = u64;

    fn run(self, context: &mut Context<'_>) -> Result<u64, ArchiveError> {
        each_copy(context, self.0, &mut |copy, outputs| {
            if copy.click.place.generation == IMPORTS && copy.is_first() {
                Count::add(copy, outputs);
            }
        })
    }
}

/// Replaces what budgets know of the day's imports. Safe to repeat.
///
/// # Errors
/// Any error of a batch run.
#[clicktally_proto::boxed]
pub async fn charge_imports(
    database: &Database,
    store: &ArchiveStore,
    day: Day,
    options: &BatchOptions,
) -> Result<(), BillingError> {
    let work = options.open(database, store).await?;
    let (files, terms) = (RunFiles::of_day(&work, day).await?, work.terms_since(day).await?);
    let parts = DayClicks::of(&work, day, &files, false).await?.parts(&work, None).await?;
    let counted = work.run(parts.into_iter().map(|part| part.with(day, CountImported(day))).collect()).await?;
    let merged = CountedDay::merge(&work, day, pieces_of(&counted, (0, 0)), &terms, Default::default()).await?;
    let usages = Vec::from_iter(merged.usages.iter().map(|sum| sum.usage));
    let Bill { billed, local_days } = bill(&usages, &terms, &BilledByCampaign::new())?;
    let of_day = billed.iter().map(|billed| (billed.usage.campaign_id, None, billed.amount_micros));
    let of_local_days = local_days.iter().map(|part| (part.campaign_id, Some(part.local_day), part.amount_micros));
    set_imported_spend(database, day, &Vec::from_iter(of_day.chain(of_local_days))).await?;
    work.close_part().await;
    Ok(())
}
