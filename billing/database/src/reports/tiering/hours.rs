//! With `[reports] postgres_hours`, the roll-up writes each hour's rows by ad as files, and PostgreSQL drops them later.
//!
//! All hours of a day are stored the same way, so a change of the setting takes effect with the next day.

use clicktally_proto::event_time::Minute;
use sqlx::PgConnection;

use crate::column::{to_minute, to_timestamp};
use crate::day::Day;
use crate::error::DatabaseError;
use crate::reports::files::reader::verify_copy;
use crate::reports::rules::report_parts::HOUR_MINUTES;
use crate::reports::spans::{WITHOUT_TIMEOUTS, execute, within};
use crate::reports::{Placement, ReportStore};

/// Where the per-ad sums of an hour or a day are written.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Summing {
    ToTables,
    ToFiles,
    /// Nothing is written: files already cover the period, and PostgreSQL may have only some of its rows.
    Done,
}

/// Decides where to write the sums of the hour that begins at `hour`, or of the whole day if it is `None`.
pub(crate) async fn summing_of(
    t: &mut PgConnection,
    day: Day,
    hour: Option<Minute>,
    placement: Placement,
) -> Result<Summing, DatabaseError> {
    let state = sqlx::query_as(
        "SELECT is_cold, hours, EXISTS (SELECT FROM reports.ad_hour WHERE begins >= $2 AND begins < $2 + interval '24 hours')
         FROM (SELECT $1::date AS day) asked LEFT JOIN reports.copied_day USING (day)",
    );
    let (is_cold, hours, has_sums): (Option<bool>, Option<i32>, bool) =
        state.bind(day.date()).bind(day.start()).fetch_one(t).await?;
    let filed_before = hours.map(|hours| Minute(day.minutes().start.0 + hours.unsigned_abs() * HOUR_MINUTES));
    Ok(match (is_cold, filed_before) {
        (_, Some(before)) if hour.is_none_or(|hour| hour >= before) => Summing::ToFiles,
        (Some(true), _) => Summing::Done,
        (None, _) if placement == Placement::Files && hour.is_some() && !has_sums => Summing::ToFiles,
        _ => Summing::ToTables,
    })
}

/// Adds partitions for the hours that follow the final minutes, or the clock while no group has reported any.
pub(crate) async fn add_partitions(t: &mut PgConnection, complete: Minute) -> Result<(), DatabaseError> {
    let add = "SELECT reports.add_hour_partitions(present) FROM coalesce(nullif($1, 'epoch'), now() - interval '1 hour') present
        WHERE NOT EXISTS (SELECT FROM reports.minute_partition
            HAVING max(before) BETWEEN present + interval '18 hours' AND present + interval '25 hours')";
    Ok(sqlx::query(add).bind(to_timestamp(complete.start_ms())?).execute(t).await.map(drop)?)
}

/// A query for the cold days that have an hour to drop. `$3`: the hours that PostgreSQL keeps, or 0.
///
/// An hour stays until its top ads are listed, and while its day lacks a file. A dropped partition disappears from
/// every snapshot, so it also stays while a report or a backup runs that began before the hour had its files.
pub(super) const DAYS_TO_DROP: &str = "SELECT day FROM reports.cold_span span JOIN reports.copied_day copy USING (day),
        (SELECT before AS summed FROM reports.rolled_up WHERE level = 'hour') sums,
        LATERAL (SELECT date_trunc('hour', min(minute), 'UTC') AS hour FROM reports.ad_minute
            WHERE minute >= since AND minute < before) oldest
    WHERE $3 > 0 AND before > (SELECT min(minute) FROM reports.ad_minute) AND hour < summed - $3 * interval '1 hour'
        AND (hour < summed - interval '24 hours'
            OR (SELECT count(*) FROM reports.top_ads WHERE minute >= hour AND minute < hour + interval '1 hour') = 60)
        AND day NOT IN (SELECT day FROM reports.incomplete_day WHERE lacks = 'files')
        AND NOT EXISTS (SELECT FROM pg_stat_activity WHERE datname = current_database() AND usename = current_user
            AND pid <> pg_backend_pid() AND backend_type = 'client backend' AND age(backend_xmin) >= age(copy.xmin))";

/// Removes the day's oldest hour from PostgreSQL. The day must come from [`DAYS_TO_DROP`]. If the hour is in a weekly
/// partition, its rows are deleted instead.
pub(super) async fn drop_first_hour(
    connection: &mut PgConnection,
    reports: &ReportStore,
    day: Day,
) -> Result<(), DatabaseError> {
    let first = "SELECT date_trunc('hour', min(minute), 'UTC') FROM reports.ad_minute WHERE minute >= $1";
    let hour = to_minute(sqlx::query_scalar(first).bind(day.start()).fetch_one(&mut *connection).await?)?;
    verify_copy(connection, reports, day, Some(hour)).await?;
    let of_hour = within(&(hour..Minute(hour.0 + HOUR_MINUTES)), "minute");
    // Statements sent in one query run in one transaction, so `SET LOCAL` covers the deletion.
    let delete = |table: &str| format!("{WITHOUT_TIMEOUTS}; DELETE FROM reports.{table} WHERE {of_hour}");
    execute(connection, delete("restatement")).await?;
    sqlx::query(
        "SELECT reports.drop_partition_from(name, $1) FROM reports.minute_partition WHERE before = $1 + interval '1 hour'",
    )
    .bind(to_timestamp(hour.start_ms())?)
    .execute(&mut *connection)
    .await?;
    execute(connection, delete("ad_minute")).await.map(drop)
}
