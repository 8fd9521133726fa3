//! Counts the days again whose reports have lost rows.

use std::collections::BTreeSet;

use clicktally_archive::{ArchiveStore, ReportFiles};
use clicktally_database::day_files::DayFiles;
use clicktally_database::reports::cold::{
    HeldDays, IncompleteDay, files_of_day, forget_incomplete, incomplete_days, note_files_found,
};
use clicktally_database::reports::{Decision, Purpose};
use clicktally_database::{Database, Day};
use clicktally_proto::next_move::NextMove;

use super::released::require_released;
use super::run::{RecalculationOptions, recalculate};
use crate::error::BillingError;
use crate::report_rows::unreadable_files;

/// Leaves out a day for which nodes still answer: see [`require_released`].
///
/// # Errors
/// Those that may pass, at once. After all days, the first reason for which one cannot be counted.
#[clicktally_proto::boxed]
pub async fn count_incomplete_days(
    database: &Database,
    store: &ArchiveStore,
    options: &RecalculationOptions,
    (groups, retain_final_ms): (u16, u64),
) -> Result<(), BillingError> {
    let mut failure = None;
    for IncompleteDay { day, lacks_files } in incomplete_days(database).await? {
        if lacks_files && has_its_files_again(database, store, options, day).await? {
            continue;
        }
        match require_released(database, day, groups, retain_final_ms).await {
            Err(BillingError::NotRecalculable { .. }) => continue,
            released => released?,
        }
        let reason = if lacks_files { "a file of its reports was lost" } else { "Kafka had deleted unread windows" };
        match recalculate(database, store, &[day], options, Purpose::Restate(Decision { by: "clicktally", reason }))
            .await
        {
            Ok(_) => tracing::warn!(%day, reason, "the reports of this day were counted again from the raw clicks"),
            Err(error) if error.next_move() == NextMove::Retry => return Err(error),
            Err(error) => {
                tracing::error!(%day, reason, %error, "the reports of this day may lack rows, and cannot be counted again");
                forget_incomplete(database, day).await?;
                failure = failure.or(lacks_files.then_some(error));
            }
        }
    }
    failure.map_or(Ok(()), Err)
}

/// Whether an operator has put back the files that a day had lost. The day is then no longer incomplete.
async fn has_its_files_again(
    database: &Database,
    store: &ArchiveStore,
    options: &RecalculationOptions,
    day: Day,
) -> Result<bool, BillingError> {
    // A listing is cheap, and this is asked again and again while a day waits to be counted.
    let files = files_of_day(database, day).await?;
    let stored = BTreeSet::from_iter(ReportFiles::in_task(store).list(Some(day)).await?);
    if files.iter().any(|file| !stored.contains(&file.stored.file)) {
        return Ok(false);
    }
    let work = options.batch.open(database, store).await?;
    let held = HeldDays::hold(&work.database, &[day]).await?;
    let is_whole = unreadable_files(&work, day, files_of_day(database, day).await?, held.since_ms).await?.is_empty();
    if is_whole {
        note_files_found(database, day).await?;
    }
    held.release().await;
    work.close_part().await;
    Ok(is_whole)
}
