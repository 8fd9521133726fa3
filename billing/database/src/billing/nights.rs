//! `billing.night`: the scheduled nightly runs of billing, and their results.

use chrono::{DateTime, NaiveDate, Utc};
use clicktally_proto::event_time::UnixMillis;
use serde::{Deserialize, Serialize};
use sqlx::types::Json;
use sqlx::{AssertSqlSafe, Row};

use crate::column::{from_bigint, from_timestamp, to_bigint, to_timestamp};
use crate::connection::Database;
use crate::day::Day;
use crate::error::DatabaseError;

/// The result of a nightly run for one day.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NightlyDay {
    pub day: Day,
    /// Distinct valid clicks.
    pub clicks: u64,
    pub is_final: bool,
    /// Why the day is still open.
    pub reason: Option<String>,
}

/// One stage, summed over all days of a run. A step of the coordinator is a stage with one task and no figure for CPU.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct StageReport {
    pub stage: String,
    pub tasks: u64,
    /// Number of tasks whose earlier results were reused. They count as done, and cost nothing.
    pub reused_tasks: u64,
    pub done_tasks: u64,
    pub cpu_ms: u64,
    pub bytes_read: u64,
    pub bytes_written: u64,
    pub elapsed_ms: u64,
    pub is_running: bool,
    /// The executors that were first excluded as unhealthy in this stage.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub sick_executors: Vec<SickExecutor>,
}

/// An executor whose tasks ran elsewhere.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SickExecutor {
    /// The executor's address, as in `[billing] executors`.
    pub address: String,
    pub fault: String,
}

/// The sick executors of a run.
pub fn sick_executors(stages: &[StageReport]) -> Vec<SickExecutor> {
    stages.iter().flat_map(|stage| stage.sick_executors.clone()).collect()
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NightState {
    /// The run is in progress, or its node has died. In that case the next attempt starts over.
    Running,
    Done,
    /// The run was interrupted, or has left a day open. It is retried.
    Failed,
}

impl NightState {
    pub fn as_str(self) -> &'static str {
        match self {
            NightState::Running => "running",
            NightState::Done => "done",
            NightState::Failed => "failed",
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Night {
    pub due_at_ms: UnixMillis,
    pub attempts: i32,
    pub node: u64,
    pub started_at_ms: UnixMillis,
    pub finished_at_ms: Option<UnixMillis>,
    pub error: Option<String>,
    pub days: Vec<NightlyDay>,
    pub stages: Vec<StageReport>,
    /// Estimated end of the run. Set only while it runs.
    pub expected_end_ms: Option<UnixMillis>,
}

impl NightlyDay {
    /// A message on why the day is still open. `None` for a final day.
    pub fn why_open(&self) -> Option<String> {
        (!self.is_final).then(|| format!("{} stays open: {}", self.day, self.reason.as_deref().unwrap_or_default()))
    }
}

impl Night {
    pub fn state(&self) -> NightState {
        match (self.finished_at_ms, &self.error) {
            (None, _) => NightState::Running,
            (Some(_), None) => NightState::Done,
            (Some(_), Some(_)) => NightState::Failed,
        }
    }
}

/// Defines the CTE `due`. It examines only days whose files have changed. It matches the manifest's files with the
/// runs' files by grouping, because a join could be planned as a nested loop.
const DUE_DAYS: &str = "WITH changed AS (SELECT DISTINCT day FROM billing.changed_day WHERE day < $1),
    run AS (
        SELECT DISTINCT ON (day) day, files FROM billing.batch_run
        WHERE state = 'final' AND day = ANY (ARRAY(TABLE changed)) ORDER BY day, revision DESC),
    listed AS (
        SELECT unnest(event_days) AS day, billing.first_name(file) AS name, false AS is_read,
            CASE WHEN given_up_by IS NULL
                THEN NOT EXISTS (SELECT FROM billing.uncounted_file WHERE file = manifest.file) END AS is_counted
        FROM billing.archive_manifest manifest LEFT JOIN billing.expired_file USING (file)
        WHERE event_days && ARRAY(TABLE changed) AND stream <> 'conversions'
            AND (expired_at IS NULL OR given_up_by IS NOT NULL)
        UNION ALL
        SELECT day, unnest(files), true, NULL FROM run),
    due AS (
        SELECT DISTINCT day FROM listed WHERE day IN (TABLE changed) AND day NOT IN (TABLE billing.expired_day)
        GROUP BY day, name
        HAVING day NOT IN (SELECT day FROM run)
            OR CASE WHEN bool_or(is_read) THEN bool_or(NOT is_counted) ELSE bool_or(is_counted) END
        UNION SELECT day FROM (TABLE billing.redecided_day UNION TABLE billing.day_with_room) other WHERE day < $1)";

/// Days before `today` with clicks in files that their newest final run has not read, the oldest first. A day is also
/// due while that run includes an import that was replaced, lacks an assignment or terms that were dated back, or
/// gives away clicks whose budget another day has freed. Neither an expired day nor the loss of a billed file is due.
///
/// It also removes the billed days from `billing.changed_day`, so a preview must call [`peek_days_to_bill`].
///
/// # Errors
/// `Sql`.
#[clicktally_proto::boxed]
pub async fn days_to_bill(database: &Database, today: Day) -> Result<Vec<Day>, DatabaseError> {
    // No change is lost: a file that this snapshot does not see adds a `changed_day` row that the snapshot cannot
    // delete either.
    let forget_billed = ", billed AS (
        DELETE FROM billing.changed_day WHERE ctid = ANY (ARRAY(
            SELECT ctid FROM billing.changed_day WHERE day < $1 AND day NOT IN (TABLE due) FOR UPDATE SKIP LOCKED)))";
    due_days(database, today, forget_billed).await
}

/// Returns the days that [`days_to_bill`] would return, and writes nothing.
///
/// # Errors
/// `Sql`.
#[clicktally_proto::boxed]
pub async fn peek_days_to_bill(database: &Database, today: Day) -> Result<Vec<Day>, DatabaseError> {
    due_days(database, today, "").await
}

async fn due_days(database: &Database, today: Day, side_effect: &'static str) -> Result<Vec<Day>, DatabaseError> {
    let query = sqlx::query_scalar(AssertSqlSafe(format!("{DUE_DAYS}{side_effect} SELECT day FROM due ORDER BY day")));
    let days: Vec<NaiveDate> = query.bind(today.date()).fetch_all(database.pool()).await?;
    Ok(days.into_iter().map(Day::from).collect())
}

/// A day that is due, and whose next run changes what an issue sends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DueDay {
    pub day: Day,
    /// The day is in the period, or has final documents that are on no invoice yet. Otherwise its run only adds
    /// corrections, which a later issue can send too.
    pub holds_up_issue: bool,
}

/// The due days of a period, and the earlier due days that have a final run, the oldest first. It writes nothing.
///
/// # Errors
/// `Sql`.
#[clicktally_proto::boxed]
pub async fn due_before_issue(database: &Database, first: Day, last: Day) -> Result<Vec<DueDay>, DatabaseError> {
    let query = sqlx::query_as(AssertSqlSafe(format!(
        "{DUE_DAYS} SELECT day, day >= $2 OR EXISTS (
            SELECT FROM billing.invoice document WHERE document.day = due.day AND state = 'final'
                AND NOT EXISTS (SELECT FROM billing.billed_document WHERE invoice_id = document.invoice_id))
         FROM due WHERE day >= $2 OR day IN (SELECT day FROM billing.batch_run WHERE state = 'final') ORDER BY day"
    )));
    let end = last.date().succ_opt().unwrap_or(NaiveDate::MAX);
    let days: Vec<(NaiveDate, bool)> = query.bind(end).bind(first.date()).fetch_all(database.pool()).await?;
    Ok(days.into_iter().map(|(day, holds_up_issue)| DueDay { day: day.into(), holds_up_issue }).collect())
}

/// The revision of the day's newest final run.
///
/// # Errors
/// `Sql`.
#[clicktally_proto::boxed]
pub async fn newest_final_revision(database: &Database, day: Day) -> Result<Option<i32>, DatabaseError> {
    let newest = "SELECT max(revision) FROM billing.batch_run WHERE day = $1 AND state = 'final'";
    Ok(sqlx::query_scalar(newest).bind(day.date()).fetch_one(database.pool()).await?)
}

/// The schedule starts no run that was due before this time. `None`: it waits for a run by hand.
#[clicktally_proto::boxed]
pub async fn schedule_start(database: &Database) -> Result<Option<UnixMillis>, DatabaseError> {
    let at: Option<DateTime<Utc>> =
        sqlx::query_scalar("SELECT at FROM billing.schedule_start").fetch_one(database.pool()).await?;
    at.map(from_timestamp).transpose()
}

/// Records that a node begins or retries a nightly run. Only one runs at a time, so any other unfinished run is marked
/// as interrupted. A schedule that has waited starts with it.
///
/// # Errors
/// `Sql`; `OutOfRange`.
#[clicktally_proto::boxed]
pub async fn begin_night(
    database: &Database,
    due_at_ms: UnixMillis,
    node: u64,
    now_ms: UnixMillis,
) -> Result<(), DatabaseError> {
    sqlx::query(
        "WITH other AS (
            UPDATE billing.night SET finished_at = $3, error = 'it broke off, and a later run does its work'
            WHERE finished_at IS NULL AND due_at <> $1),
         started AS (UPDATE billing.schedule_start SET at = $3 WHERE at IS NULL)
         INSERT INTO billing.night AS night (due_at, attempts, node, started_at) VALUES ($1, 1, $2, $3)
         ON CONFLICT (due_at) DO UPDATE SET attempts = night.attempts + 1, node = $2, started_at = $3,
            finished_at = NULL, error = NULL, stages = '[]', expected_end = NULL",
    )
    .bind(to_timestamp(due_at_ms)?)
    .bind(to_bigint(node, "node")?)
    .bind(to_timestamp(now_ms)?)
    .execute(database.pool())
    .await?;
    Ok(())
}

/// # Errors
/// `Sql`; `OutOfRange`.
#[clicktally_proto::boxed]
pub async fn note_stages(
    database: &Database,
    due_at_ms: UnixMillis,
    stages: &[StageReport],
    expected_end_ms: Option<UnixMillis>,
) -> Result<(), DatabaseError> {
    sqlx::query("UPDATE billing.night SET stages = $2, expected_end = $3 WHERE due_at = $1")
        .bind(to_timestamp(due_at_ms)?)
        .bind(Json(stages))
        .bind(expected_end_ms.map(to_timestamp).transpose()?)
        .execute(database.pool())
        .await?;
    Ok(())
}

/// Records the end of an attempt at a nightly run. A run with an error or an open day has failed, and is retried. The
/// final days of earlier attempts stay listed, and a new final day makes attribution due again.
///
/// # Errors
/// `Sql`; `OutOfRange`.
#[clicktally_proto::boxed]
pub async fn end_night(
    database: &Database,
    due_at_ms: UnixMillis,
    days: &[NightlyDay],
    error: Option<String>,
    now_ms: UnixMillis,
) -> Result<(), DatabaseError> {
    sqlx::query(
        "UPDATE billing.night SET finished_at = $2, error = $3,
            attributed_at = CASE WHEN $4 @> '[{\"is_final\": true}]' THEN NULL ELSE attributed_at END,
            days = (SELECT coalesce(jsonb_agg(one ORDER BY one ->> 'day'), '[]') FROM (
                SELECT one FROM jsonb_array_elements(days) one WHERE (one -> 'is_final')::boolean
                    AND NOT $4 @> jsonb_build_array(jsonb_build_object('day', one -> 'day'))
                UNION ALL SELECT jsonb_array_elements($4)) listed)
         WHERE due_at = $1",
    )
    .bind(to_timestamp(due_at_ms)?)
    .bind(to_timestamp(now_ms)?)
    .bind(error.or_else(|| days.iter().find_map(NightlyDay::why_open)))
    .bind(Json(days))
    .execute(database.pool())
    .await?;
    Ok(())
}

/// The due time of the newest nightly run that attribution may follow: one that is done, or has finalised some of its
/// days.
///
/// # Errors
/// `Sql`; `OutOfRange`.
#[clicktally_proto::boxed]
pub async fn newest_billed_night(database: &Database) -> Result<Option<UnixMillis>, DatabaseError> {
    newest_finished_night(database, true, None).await
}

/// The due time of the newest nightly run that left no day open. Runs that are due after `now_ms` are ignored, because
/// a wrong clock started them.
///
/// # Errors
/// `Sql`; `OutOfRange`.
#[clicktally_proto::boxed]
pub async fn newest_done_night(database: &Database, now_ms: UnixMillis) -> Result<Option<UnixMillis>, DatabaseError> {
    newest_finished_night(database, false, Some(now_ms)).await
}

async fn newest_finished_night(
    database: &Database,
    may_be_partial: bool,
    until_ms: Option<UnixMillis>,
) -> Result<Option<UnixMillis>, DatabaseError> {
    let newest = sqlx::query_scalar(
        "SELECT max(due_at) FROM billing.night
         WHERE finished_at IS NOT NULL AND due_at <= coalesce($2, due_at) AND (error IS NULL OR $1 AND days @> '[{\"is_final\": true}]')",
    );
    let due_at: Option<DateTime<Utc>> =
        newest.bind(may_be_partial).bind(until_ms.map(to_timestamp).transpose()?).fetch_one(database.pool()).await?;
    due_at.map(from_timestamp).transpose()
}

/// If the newest attempt at a night has left a day open: when it ended, and how many attempts there were.
///
/// # Errors
/// `Sql`; `OutOfRange`.
#[clicktally_proto::boxed]
pub async fn open_attempt(
    database: &Database,
    due_at_ms: UnixMillis,
) -> Result<Option<(UnixMillis, u32)>, DatabaseError> {
    let attempt = sqlx::query_as(
        "SELECT finished_at, attempts FROM billing.night
         WHERE due_at = $1 AND finished_at IS NOT NULL AND days @> '[{\"is_final\": false}]'",
    );
    let attempt: Option<(DateTime<Utc>, i32)> =
        attempt.bind(to_timestamp(due_at_ms)?).fetch_optional(database.pool()).await?;
    attempt.map(|(finished_at, attempts)| Ok((from_timestamp(finished_at)?, attempts.unsigned_abs()))).transpose()
}

/// The newest nights, the newest first.
///
/// # Errors
/// `Sql`; `OutOfRange`.
#[clicktally_proto::boxed]
pub async fn newest_nights(database: &Database, limit: u32) -> Result<Vec<Night>, DatabaseError> {
    let rows = sqlx::query(
        "SELECT due_at, attempts, node, started_at, finished_at, error, days, stages, expected_end
         FROM billing.night ORDER BY due_at DESC LIMIT $1",
    )
    .bind(i64::from(limit))
    .fetch_all(database.pool())
    .await?;
    rows.iter()
        .map(|row| {
            let finished_at: Option<DateTime<Utc>> = row.try_get("finished_at")?;
            let expected_end: Option<DateTime<Utc>> = row.try_get("expected_end")?;
            Ok(Night {
                due_at_ms: from_timestamp(row.try_get("due_at")?)?,
                attempts: row.try_get("attempts")?,
                node: from_bigint(row.try_get("node")?, "node")?,
                started_at_ms: from_timestamp(row.try_get("started_at")?)?,
                finished_at_ms: finished_at.map(from_timestamp).transpose()?,
                error: row.try_get("error")?,
                days: row.try_get::<Json<Vec<NightlyDay>>, _>("days")?.0,
                stages: row.try_get::<Json<Vec<StageReport>>, _>("stages")?.0,
                expected_end_ms: expected_end.filter(|_| finished_at.is_none()).map(from_timestamp).transpose()?,
            })
        })
        .collect()
}
