//! Counts the days again whose reports have lost rows.

use clicktally_archive::{ArchiveStore, ReportFiles};
use clicktally_database::Database;
use clicktally_database::reports::cold::{IncompleteDay, forget_incomplete, has_its_files_again, incomplete_days};
use clicktally_database::reports::{Decision, Purpose};
use clicktally_proto::next_move::NextMove;

use super::released::require_released;
use super::run::{RecalculationOptions, recalculate};
use crate::error::BillingError;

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
    let (database, mut failure) = (&ReportFiles::attach(database, store), None);
    for IncompleteDay { day, lacks_files } in incomplete_days(database).await? {
        if lacks_files && has_its_files_again(database, day).await? {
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
