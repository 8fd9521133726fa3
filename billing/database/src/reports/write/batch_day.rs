//! `reports.batch_day`: the days whose minutes were counted by the rules of the batch.

use chrono::NaiveDate;

use crate::connection::Database;
use crate::day::Day;
use crate::error::DatabaseError;

/// Days with a final run that reports do not show yet, oldest first, each with the revision of its newest final run.
///
/// # Errors
/// `Sql`.
#[clicktally_proto::boxed]
pub async fn days_to_restate(database: &Database) -> Result<Vec<(Day, i32)>, DatabaseError> {
    let days: Vec<(NaiveDate, i32)> = sqlx::query_as(
        "SELECT day, max(run.revision) FROM billing.batch_run run LEFT JOIN reports.batch_day shown USING (day)
         WHERE state = 'final' AND run.revision > coalesce(shown.revision, 0) AND day NOT IN (TABLE billing.expired_day)
            AND day >= (SELECT since AT TIME ZONE 'UTC' FROM reports.kept WHERE level = 'sums')
         GROUP BY day ORDER BY day",
    )
    .fetch_all(database.pool())
    .await?;
    Ok(days.into_iter().map(|(day, revision)| (day.into(), revision)).collect())
}
