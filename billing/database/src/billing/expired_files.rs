//! `billing.expired_file` and `billing.expired_day`: files that are deleted by age, and the days that needed them.
//!
//! Promises: a day that has lost a file is never counted again, so no memo credits its clicks.

use chrono::{DateTime, NaiveDate, Utc};

use super::archived_stream::ArchivedStream;
use crate::connection::Database;
use crate::day::Day;
use crate::error::DatabaseError;
use crate::locks::{AdvisoryLock, lock_in_transaction};

/// Expires the files of the hours before `before`, unless an unbilled day needs them. They are orphans then. Files that
/// were declared lost expire too. Expired days leave `billing.archived_day`, except its earliest day. Returns how many
/// files have expired, and the days for which other files are kept.
///
/// A day needs the files that have its clicks, and those in which a run has found earlier copies: a week's at most.
/// Clicks that are dated further ahead of their arrival are never counted.
///
/// # Errors
/// `Sql`.
#[clicktally_proto::boxed]
pub async fn expire_files(
    database: &Database,
    before: DateTime<Utc>,
    unbilled: &[Day],
) -> Result<(u64, Vec<Day>), DatabaseError> {
    let mut transaction = database.pool().begin().await?;
    // Take the billing lock, because a run records its files under it.
    lock_in_transaction(&mut transaction, AdvisoryLock::Billing).await?;
    let (expired, waiting): (i64, Vec<NaiveDate>) = sqlx::query_as(
        "WITH aged AS (
            SELECT file, stream, event_days, (hour AT TIME ZONE 'UTC')::date AS arrived
            FROM billing.stored_file WHERE hour < $1
            UNION ALL SELECT file, stream, event_days, (hour AT TIME ZONE 'UTC')::date
            FROM billing.archive_manifest WHERE hour < $1 AND file IN (SELECT file FROM billing.lost_file)),
         needed AS (
            SELECT file, day FROM aged, unnest(event_days) AS day WHERE stream <> 'conversions' AND day <= arrived + 1
            UNION SELECT file, day FROM aged JOIN billing.run_file ON first_file = billing.first_name(file)
                WHERE day <= arrived + 8),
         kept AS (SELECT * FROM needed WHERE day = ANY ($2)),
         expired AS (
            INSERT INTO billing.expired_file (file) SELECT file FROM aged EXCEPT SELECT file FROM kept
            ON CONFLICT (file) DO UPDATE SET given_up_by = NULL, reason = NULL RETURNING file),
         days AS (
            INSERT INTO billing.expired_day SELECT DISTINCT day FROM needed JOIN expired USING (file)
            ON CONFLICT DO NOTHING)
         SELECT (SELECT count(*) FROM expired), ARRAY(SELECT DISTINCT day FROM kept ORDER BY day)",
    )
    .bind(before)
    .bind(unbilled.iter().map(|day| day.date()).collect::<Vec<_>>())
    .fetch_one(&mut *transaction)
    .await?;
    // The earliest day stays, because `skip_expired` notes incomplete days from there on.
    sqlx::query(
        "DELETE FROM billing.archived_day
         WHERE day IN (TABLE billing.expired_day) AND day > (SELECT min(day) FROM billing.archived_day)",
    )
    .execute(&mut *transaction)
    .await?;
    transaction.commit().await?;
    Ok((expired.unsigned_abs(), waiting.into_iter().map(Day::from).collect()))
}

/// The days that cannot be counted again, in order.
///
/// # Errors
/// `Sql`.
#[clicktally_proto::boxed]
pub async fn expired_days(database: &Database) -> Result<Vec<Day>, DatabaseError> {
    let days = sqlx::query_scalar("SELECT day FROM billing.expired_day ORDER BY day");
    let days: Vec<NaiveDate> = days.fetch_all(database.pool()).await?;
    Ok(days.into_iter().map(Day::from).collect())
}

/// Whether a file with records of the day has expired or was given up.
///
/// # Errors
/// `Sql`.
#[clicktally_proto::boxed]
pub async fn lacks_files(database: &Database, stream: ArchivedStream, day: Day) -> Result<bool, DatabaseError> {
    let sql = "SELECT EXISTS (SELECT FROM billing.archive_manifest JOIN billing.expired_file USING (file)
        WHERE stream = $1 AND event_days @> ARRAY[$2::date])";
    Ok(sqlx::query_scalar(sql).bind(stream.as_str()).bind(day.date()).fetch_one(database.pool()).await?)
}

/// Fails if the day has expired. Call it after listing the day's files, to prove that none of them had expired.
///
/// # Errors
/// `DayExpired`; `Sql`.
#[clicktally_proto::boxed]
pub async fn require_unexpired(database: &Database, day: Day) -> Result<(), DatabaseError> {
    let expired = sqlx::query_scalar("SELECT EXISTS (SELECT FROM billing.expired_day WHERE day = $1)");
    let is_expired: bool = expired.bind(day.date()).fetch_one(database.pool()).await?;
    if is_expired { Err(DatabaseError::DayExpired(day.date())) } else { Ok(()) }
}
