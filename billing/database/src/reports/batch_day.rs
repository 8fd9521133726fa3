//! `reports.batch_day`: the days whose minutes were counted by the rules of the batch.

use std::collections::BTreeSet;
use std::ops::Range;

use chrono::{DateTime, NaiveDate, Utc};
use clicktally_proto::event_time::Minute;
use sqlx::{PgConnection, PgExecutor};

use super::report_parts::DAY_MINUTES;
use crate::column::{to_minute, to_timestamp};
use crate::connection::Database;
use crate::day::Day;
use crate::error::DatabaseError;

/// Days with a final run that reports do not show yet, each with the revision of its newest one. The oldest first.
///
/// # Errors
/// `Sql`.
pub async fn days_to_restate(database: &Database) -> Result<Vec<(Day, i32)>, DatabaseError> {
    let days: Vec<(NaiveDate, i32)> = sqlx::query_as(
        "SELECT day, max(run.revision) FROM billing.batch_run run LEFT JOIN reports.batch_day shown USING (day)
         WHERE state = 'final' AND run.revision > coalesce(shown.revision, 0)
            AND day >= (SELECT since AT TIME ZONE 'UTC' FROM reports.kept WHERE level = 'sums')
         GROUP BY day ORDER BY day",
    )
    .fetch_all(database.pool())
    .await?;
    Ok(days.into_iter().map(|(day, revision)| (day.into(), revision)).collect())
}

/// How many of the minutes lie on a day that reports show by the rules of the batch.
///
/// # Errors
/// `Sql`; `OutOfRange`.
pub async fn restated_minutes(database: &Database, minutes: &[Minute]) -> Result<usize, DatabaseError> {
    let (Some(first), Some(last)) = (minutes.iter().min(), minutes.iter().max()) else { return Ok(0) };
    let days = batch_days(database.pool(), *first..Minute(last.0.saturating_add(1))).await?;
    Ok(minutes.iter().filter(|minute| days.contains(&Minute(minute.0 - minute.0 % DAY_MINUTES))).count())
}

/// Notes the days that lie wholly within the minutes. `revision`: the run that they follow, or 0.
pub(super) async fn note_batch_days(
    t: &mut PgConnection,
    minutes: &Range<Minute>,
    revision: i32,
) -> Result<(), DatabaseError> {
    sqlx::query(
        "INSERT INTO reports.batch_day AS shown
         SELECT (begins AT TIME ZONE 'UTC')::date, $3
         FROM generate_series(date_trunc('day', $1, 'UTC'), $2 - interval '24 hours', '24 hours') begins WHERE begins >= $1
         ON CONFLICT (day) DO UPDATE SET revision = greatest(shown.revision, excluded.revision)",
    )
    .bind(to_timestamp(minutes.start.start_ms())?)
    .bind(to_timestamp(minutes.end.start_ms())?)
    .bind(revision)
    .execute(t)
    .await?;
    Ok(())
}

/// The first minute of each such day that overlaps the minutes.
pub(super) async fn batch_days(
    t: impl PgExecutor<'_>,
    minutes: Range<Minute>,
) -> Result<BTreeSet<Minute>, DatabaseError> {
    let days: Vec<DateTime<Utc>> = sqlx::query_scalar(
        "SELECT day::timestamp AT TIME ZONE 'UTC' FROM reports.batch_day
         WHERE day >= ($1 AT TIME ZONE 'UTC')::date AND day < $2 AT TIME ZONE 'UTC'",
    )
    .bind(to_timestamp(minutes.start.start_ms())?)
    .bind(to_timestamp(minutes.end.start_ms())?)
    .fetch_all(t)
    .await?;
    days.into_iter().map(to_minute).collect()
}
