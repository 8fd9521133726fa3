//! `billing.attribution_file`: which files a day's result has, and how they are read.

use std::ops::Range;
use std::sync::Arc;

use chrono::NaiveDate;
use futures::StreamExt;
use futures::stream::{self, BoxStream};
use serde::{Deserialize, Serialize};
use sqlx::{AssertSqlSafe, PgConnection};

use super::rows::{ALL_GOALS, RowKind, goal_key};
use crate::binary_copy::copy_tuples;
use crate::connection::Database;
use crate::day::Day;
use crate::day_files::{DayFile, Wanted};
use crate::error::DatabaseError;
use crate::locks::{AdvisoryLock, LockSession};
use crate::reports::ReportStore;

const READS_AT_ONCE: usize = 8;

/// A stream of tuples of one [`RowKind`]. Each item holds only whole tuples.
pub type Tuples<'a> = BoxStream<'a, Result<Vec<u8>, DatabaseError>>;

/// A row of `billing.attribution_file`. It is passed to SQL as JSON, so its field names must match the columns.
#[derive(Debug, Serialize, Deserialize)]
pub struct AttributionFile {
    pub file: String,
    pub kind: String,
    pub first_id: u64,
    pub last_id: u64,
    pub rows: u64,
    pub bytes: u64,
    pub sha256: String,
}

/// The files of all results.
///
/// # Errors
/// `Sql`.
#[clicktally_proto::boxed]
pub async fn current_files(database: &Database) -> Result<Vec<DayFile>, DatabaseError> {
    let all = "SELECT * FROM billing.attribution_file WHERE replaced_at IS NULL ORDER BY file";
    Ok(sqlx::query_as(all).fetch_all(database.pool()).await?)
}

/// The files that must stay in the archive. A replaced file stays for a week, because backups name it.
///
/// # Errors
/// `Sql`.
#[clicktally_proto::boxed]
pub async fn kept_files(session: &mut LockSession) -> Result<Vec<String>, DatabaseError> {
    assert_eq!(session.lock(), AdvisoryLock::Attribution, "no file is being written");
    let forget = "DELETE FROM billing.attribution_file WHERE replaced_at < audit.expiry_time() - interval '7 days'";
    sqlx::query(forget).execute(session.connection()).await?;
    Ok(sqlx::query_scalar("SELECT file FROM billing.attribution_file").fetch_all(session.connection()).await?)
}

/// Removes lost files from their results, together with the other files of the same advertisers. Returns the days whose
/// rows are not in the tables either. These days are scheduled again, and reports show their per-campaign sums
/// meanwhile.
///
/// # Errors
/// `Sql`.
#[clicktally_proto::boxed]
pub async fn forget_lost_files(database: &Database, lost: &[String]) -> Result<Vec<Day>, DatabaseError> {
    let forget = sqlx::query_scalar(
        "WITH lost AS (
            UPDATE billing.attribution_file SET replaced_at = now() WHERE replaced_at IS NULL AND (day, kind, last_id) IN (
                SELECT day, kind, last_id FROM billing.attribution_file WHERE file = ANY ($1) AND replaced_at IS NULL)
            RETURNING day, is_copied)
         UPDATE billing.attribution_day SET inputs_sha256 = '', weekly_stamp = NULL
         WHERE day IN (SELECT day FROM lost WHERE NOT is_copied)
         RETURNING day",
    );
    let days: Vec<NaiveDate> = forget.bind(lost).fetch_all(database.pool()).await?;
    Ok(days.into_iter().map(Day::from).collect())
}

/// The days with rows that only files have, in order.
pub(crate) async fn days_in_files(t: &mut PgConnection) -> Result<Vec<Day>, DatabaseError> {
    let days = sqlx::query_scalar("SELECT DISTINCT day FROM billing.uncopied_attribution_file ORDER BY day");
    let days: Vec<NaiveDate> = days.fetch_all(t).await?;
    Ok(days.into_iter().map(Day::from).collect())
}

/// Reads the rows that exist only in files. `None` selects all advertisers, or all goals. Two goals may hash to the
/// same key, so the caller must check each row's goal.
pub(crate) async fn read_rows(
    t: &mut PgConnection,
    reports: &ReportStore,
    kind: RowKind,
    days: Range<NaiveDate>,
    advertiser: Option<i64>,
    goal: Option<&str>,
) -> Result<Tuples<'static>, DatabaseError> {
    let files = sqlx::query_as(
        "SELECT * FROM billing.uncopied_attribution_file WHERE day >= $1 AND day < $2 AND kind = $3
            AND ($4::bigint IS NULL OR $4 BETWEEN first_id AND last_id) ORDER BY day, first_id",
    );
    let files: Vec<DayFile> =
        files.bind(days.start).bind(days.end).bind(kind.name()).bind(advertiser).fetch_all(t).await?;
    if files.is_empty() {
        return Ok(stream::empty().boxed());
    }
    let store = Arc::clone(reports.files()?);
    let first_ids = advertiser.map(|id| [id].into());
    let wanted = Wanted { first_ids, second_id: goal.map(goal_key), ..Wanted::default() };
    let read = move |file: DayFile| {
        let store = Arc::clone(&store);
        let wanted = wanted.clone();
        async move { store.read(file, wanted).await }
    };
    Ok(stream::iter(files).map(read).buffered(READS_AT_ONCE).boxed())
}

pub(super) fn only(day: Day) -> Range<NaiveDate> {
    day.date()..day.date() + chrono::Days::new(1)
}

/// Loads tuples into a temporary table with an extra `day` column. An existing table of that name is replaced.
pub(super) async fn stage(
    t: &mut PgConnection,
    table: &str,
    kind: RowKind,
    day: Day,
    tuples: Tuples<'_>,
) -> Result<(), DatabaseError> {
    let create = format!(
        "SET LOCAL client_min_messages = warning; DROP TABLE IF EXISTS pg_temp.{table};
         CREATE TABLE pg_temp.{table} ({}, day date DEFAULT '{day}') ON COMMIT DROP",
        kind.typed_columns(" ")
    );
    sqlx::raw_sql(AssertSqlSafe(create)).execute(&mut *t).await?;
    let columns = Vec::from_iter(kind.columns().into_iter().map(|column| column.name)).join(", ");
    copy_tuples(t, &format!("pg_temp.{table} ({columns})"), tuples).await.map(drop)
}

/// Loads the day's per-ad credits into a temporary table, which the views show until the transaction ends. Each call
/// replaces the rows of the previous call.
pub(crate) async fn lend_credits(t: &mut PgConnection, reports: &ReportStore, day: Day) -> Result<(), DatabaseError> {
    let tuples = read_rows(t, reports, RowKind::Credit, only(day), None, Some(ALL_GOALS)).await?;
    stage(t, "lent_credits", RowKind::Credit, day, tuples).await
}
