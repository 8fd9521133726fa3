//! `billing.reconciled_day`: the last reconciliation of each day, read for metrics and alerts.

use chrono::NaiveDate;
use clicktally_proto::event_time::UnixMillis;
use sqlx::Row;
use sqlx::postgres::PgRow;

use super::DayTotals;
use crate::column::{from_bigint, from_timestamp, to_timestamp};
use crate::connection::Database;
use crate::day::Day;
use crate::error::DatabaseError;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReconciledDay {
    pub day: Day,
    pub reconciled_at_ms: UnixMillis,
    /// Distinct valid clicks that the batch counted.
    pub batch_clicks: u64,
    pub unexplained: u64,
    /// Campaigns whose amounts differ without a cause.
    pub unexplained_amounts: u64,
    pub pages: bool,
}

/// The newest days that were reconciled, newest first; at most `count`.
///
/// # Errors
/// `Sql`; `OutOfRange`.
#[clicktally_proto::boxed]
pub async fn newest_reconciled_days(database: &Database, count: u32) -> Result<Vec<ReconciledDay>, DatabaseError> {
    let rows = sqlx::query(
        "SELECT day, reconciled_at, batch_clicks, unexplained, unexplained_amounts, pages FROM billing.reconciled_day
         ORDER BY day DESC LIMIT $1",
    )
    .bind(i64::from(count));
    rows.fetch_all(database.pool()).await?.iter().map(day_of).collect()
}

/// The stored totals of the day's reconciliation, and its number of campaigns with unexplained amounts. `None` unless
/// it compared this revision and files of the day were declared lost.
///
/// # Errors
/// `Sql`; `OutOfRange`.
#[clicktally_proto::boxed]
pub async fn reconciled_before_loss(
    database: &Database,
    day: Day,
    revision: i32,
) -> Result<Option<(DayTotals, u64)>, DatabaseError> {
    let row = sqlx::query_as(
        "SELECT batch_clicks, stream_clicks, billed_clicks, unexplained_amounts FROM billing.reconciled_day
         WHERE day = $1 AND revision = $2 AND EXISTS (SELECT FROM billing.lost_file WHERE $1 = ANY (event_days))",
    );
    let row: Option<(i64, i64, i64, i64)> = row.bind(day.date()).bind(revision).fetch_optional(database.pool()).await?;
    let Some(row) = row else { return Ok(None) };
    let [batch, stream, billed, campaigns] = <[i64; 4]>::from(row).map(|count| from_bigint(count, "clicks"));
    Ok(Some((DayTotals { batch_clicks: batch?, stream_clicks: stream?, billed_clicks: billed? }, campaigns?)))
}

/// Days whose last reconciliation pages and has had no alert, the oldest first.
///
/// # Errors
/// `Sql`; `OutOfRange`.
#[clicktally_proto::boxed]
pub async fn days_to_alert(database: &Database) -> Result<Vec<ReconciledDay>, DatabaseError> {
    let rows = sqlx::query(
        "SELECT day, reconciled_at, batch_clicks, unexplained, unexplained_amounts, pages FROM billing.reconciled_day
         WHERE pages AND alerted_for IS DISTINCT FROM date_trunc('milliseconds', reconciled_at) ORDER BY day",
    );
    rows.fetch_all(database.pool()).await?.iter().map(day_of).collect()
}

/// Records that this reconciliation was alerted. A later reconciliation of the day still gets an alert of its own.
///
/// # Errors
/// `Sql`; `OutOfRange`.
#[clicktally_proto::boxed]
pub async fn note_alerted(database: &Database, alerted: &ReconciledDay) -> Result<(), DatabaseError> {
    sqlx::query("UPDATE billing.reconciled_day SET alerted_for = $2 WHERE day = $1")
        .bind(alerted.day.date())
        .bind(to_timestamp(alerted.reconciled_at_ms)?)
        .execute(database.pool())
        .await?;
    Ok(())
}

fn day_of(row: &PgRow) -> Result<ReconciledDay, DatabaseError> {
    Ok(ReconciledDay {
        day: row.try_get::<NaiveDate, _>("day")?.into(),
        reconciled_at_ms: from_timestamp(row.try_get("reconciled_at")?)?,
        batch_clicks: from_bigint(row.try_get("batch_clicks")?, "clicks")?,
        unexplained: from_bigint(row.try_get("unexplained")?, "clicks")?,
        unexplained_amounts: from_bigint(row.try_get("unexplained_amounts")?, "campaigns")?,
        pages: row.try_get("pages")?,
    })
}

/// Clicks of the day that differ, by scope and cause. Differences of opposite sign do not cancel.
///
/// # Errors
/// `Sql`; `OutOfRange`.
#[clicktally_proto::boxed]
pub async fn differing_clicks(database: &Database, day: Day) -> Result<Vec<(String, String, u64)>, DatabaseError> {
    let rows: Vec<(String, String, i64)> =
        sqlx::query_as("SELECT scope, cause, differing_clicks FROM billing.reconciliation_sum WHERE day = $1")
            .bind(day.date())
            .fetch_all(database.pool())
            .await?;
    rows.into_iter().map(|(scope, cause, clicks)| Ok((scope, cause, from_bigint(clicks, "clicks")?))).collect()
}
