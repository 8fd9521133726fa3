//! Makes the reports of days whole that have lost rows. Lost sums come from the minutes, and lost minutes from the raw clicks.

use clicktally_archive::ArchiveStore;
use clicktally_archive::work::Work;
use clicktally_database::reports::files::{Kind, REPAIRED_BY, files_of_day, note_files_found, note_unreadable};
use clicktally_database::reports::tiering::{HeldDays, IncompleteDay, forget_incomplete, incomplete_days};
use clicktally_database::reports::{Decision, Purpose};
use clicktally_database::{Database, DatabaseError, Day};
use clicktally_proto::next_move::NextMove;

use super::released::require_released;
use super::run::{recalculate_in, sum_again};
use crate::batch::BatchOptions;
use crate::error::BillingError;
use crate::report_rows::unreadable_files;

/// The cluster's groups, and for how long its nodes answer for a final minute: see [`require_released`].
pub type NodeRetention = (u16, u64);

/// The incomplete days that can be counted again now, because no node answers for them any more.
///
/// # Errors
/// `Database`.
#[clicktally_proto::boxed]
pub async fn countable_days(database: &Database, retention: NodeRetention) -> Result<Vec<IncompleteDay>, BillingError> {
    let mut countable = Vec::new();
    for incomplete in incomplete_days(database).await? {
        countable.extend(is_countable(database, incomplete.day, retention).await?.then_some(incomplete));
    }
    Ok(countable)
}

async fn is_countable(
    database: &Database,
    day: Day,
    (groups, retain_final_ms): NodeRetention,
) -> Result<bool, BillingError> {
    match require_released(database, day, groups, retain_final_ms).await {
        Err(BillingError::NotRecalculable { .. }) => Ok(false),
        released => released.map(|()| true),
    }
}

/// Makes the [`countable_days`] whole, and notices the files that an operator has put back. The archive has caught up.
///
/// # Errors
/// The first, after all days were tried.
#[clicktally_proto::boxed]
pub async fn count_incomplete_days(
    database: &Database,
    store: &ArchiveStore,
    options: &BatchOptions,
    retention: NodeRetention,
) -> Result<(), BillingError> {
    let mut failure = None;
    for incomplete in incomplete_days(database).await? {
        let work = options.open(database, store).await?;
        let counted = async {
            let lost = if incomplete.lacks_files { lost_files(&work, incomplete.day).await? } else { Vec::new() };
            let is_countable = is_countable(database, incomplete.day, retention).await?;
            make_whole(&work, incomplete, &lost, is_countable).await
        };
        let counted = counted.await;
        if counted.as_ref().err().is_none_or(|error| error.next_move() != NextMove::Retry) {
            work.close().await;
        }
        failure = failure.or(counted.err());
    }
    failure.map_or(Ok(()), Err)
}

/// Looks whether the reports of a day have lost rows, and makes them whole if so. Returns whether they had.
#[clicktally_proto::boxed]
pub(crate) async fn repair_reports(work: &Work, day: Day, retention: NodeRetention) -> Result<bool, BillingError> {
    let lost = lost_files(work, day).await?;
    note_unreadable(&work.database, &lost).await?;
    match countable_days(&work.database, retention).await?.into_iter().find(|incomplete| incomplete.day == day) {
        Some(incomplete) => make_whole(work, incomplete, &lost, true).await.map(|()| true),
        None => Ok(false),
    }
}

async fn make_whole(
    work: &Work,
    IncompleteDay { day, lacks_files, lacks_windows }: IncompleteDay,
    lost: &[String],
    is_countable: bool,
) -> Result<(), BillingError> {
    if lacks_files && lost.is_empty() {
        note_files_found(&work.database, day).await?;
    }
    if !is_countable || lost.is_empty() && !lacks_windows {
        return Ok(());
    }
    if !lacks_windows {
        match sum_again(work, day).await {
            Err(error) if error.next_move() == NextMove::Halt => {}
            summed => {
                return summed.inspect(|()| tracing::warn!(%day, "lost sums of this day's reports were made again"));
            }
        }
    }
    count_again(work, day, !lost.is_empty()).await
}

async fn lost_files(work: &Work, day: Day) -> Result<Vec<String>, BillingError> {
    let held = HeldDays::hold(&work.reports, &[day]).await?;
    let mut files = files_of_day(&work.database, day).await?;
    // No report needs the differences of a day, and no recount writes them.
    files.retain(|file| file.kind != Kind::Difference);
    let lost = unreadable_files(work, day, files, held.since_ms).await;
    held.release().await;
    Ok(lost?)
}

async fn count_again(work: &Work, day: Day, lacks_files: bool) -> Result<(), BillingError> {
    let reason = if lacks_files {
        "a file of its reports was lost"
    } else {
        "Kafka had deleted unread windows, or lost clicks are back"
    };
    match recalculate_in(work, &[day], Purpose::Restate(Decision { by: REPAIRED_BY, reason })).await {
        Ok(_) => tracing::warn!(%day, reason, "the reports of this day were counted again from the raw clicks"),
        // The archive has no click of the day, so its reports will never have more.
        Err(BillingError::NotRecalculable { .. } | BillingError::Database(DatabaseError::DayExpired(_)))
            if !lacks_files =>
        {
            forget_incomplete(&work.database, day).await?;
        }
        Err(error) => {
            tracing::error!(%day, reason, %error, "the reports of this day lack rows, and cannot be counted again");
            return Err(error);
        }
    }
    Ok(())
}
