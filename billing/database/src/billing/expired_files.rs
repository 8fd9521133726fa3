//! `billing.expired_file` and `billing.expired_day`: files that are deleted by age, and the days that needed them.
//!
//! Promises: a day that has lost a file is never counted again, so no memo credits its clicks.

use std::collections::BTreeSet;

use chrono::{DateTime, NaiveDate, Utc};

use crate::connection::Database;
use crate::day::Day;
use crate::error::DatabaseError;
use crate::locks::{AdvisoryLock, lock_in_transaction};

/// Lets the files of the hours before `before` expire, unless an unbilled day needs them. They are orphans then.
/// Returns how many have expired, and the days for which others are kept.
///
/// A day needs the files that have its clicks, and those in which a run has found earlier copies: a week's at most.
/// Clicks that are dated further ahead of their arrival are never counted.
///
/// # Errors
/// `Sql`.
pub async fn expire_files(
    database: &Database,
    before: DateTime<Utc>,
    unbilled: &[Day],
) -> Result<(u64, Vec<Day>), DatabaseError> {
    let mut transaction = database.pool().begin().await?;
    // A run names its files under this lock.
    lock_in_transaction(&mut transaction, AdvisoryLock::Billing).await?;
    let (expired, waiting): (i64, Vec<NaiveDate>) = sqlx::query_as(
        "WITH aged AS (
            SELECT file, stream, event_days, (hour AT TIME ZONE 'UTC')::date AS arrived
            FROM billing.stored_file WHERE hour < $1),
         needed AS (
            SELECT file, day FROM aged, unnest(event_days) AS day WHERE stream <> 'conversions' AND day <= arrived + 1
            UNION SELECT file, day FROM aged JOIN billing.run_file ON first_file = billing.first_name(file)
                WHERE day <= arrived + 8),
         kept AS (SELECT * FROM needed WHERE day = ANY ($2)),
         expired AS (
            INSERT INTO billing.expired_file SELECT file FROM aged EXCEPT SELECT file FROM kept RETURNING file),
         days AS (
            INSERT INTO billing.expired_day SELECT DISTINCT day FROM needed JOIN expired USING (file)
            ON CONFLICT DO NOTHING)
         SELECT (SELECT count(*) FROM expired), ARRAY(SELECT DISTINCT day FROM kept ORDER BY day)",
    )
    .bind(before)
    .bind(unbilled.iter().map(|day| day.date()).collect::<Vec<_>>())
    .fetch_one(&mut *transaction)
    .await?;
    transaction.commit().await?;
    Ok((expired.unsigned_abs(), waiting.into_iter().map(Day::from).collect()))
}

/// # Errors
/// `Sql`.
pub async fn expired_files(database: &Database) -> Result<BTreeSet<String>, DatabaseError> {
    let files: Vec<String> =
        sqlx::query_scalar("SELECT file FROM billing.expired_file").fetch_all(database.pool()).await?;
    Ok(files.into_iter().collect())
}

/// Call it after the day's files were listed: then none of them had expired.
pub(super) async fn require_unexpired(database: &Database, day: Day) -> Result<(), DatabaseError> {
    let expired = sqlx::query_scalar("SELECT EXISTS (SELECT FROM billing.expired_day WHERE day = $1)");
    let is_expired: bool = expired.bind(day.date()).fetch_one(database.pool()).await?;
    if is_expired { Err(DatabaseError::DayExpired(day.date())) } else { Ok(()) }
}
