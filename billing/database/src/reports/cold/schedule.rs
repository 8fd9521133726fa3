//! Which day moves next.

use chrono::NaiveDate;
use clicktally_proto::identity::cluster_id::ClusterId;
use sqlx::AssertSqlSafe;

use super::moves::{begin, cool, copy, is_cold, load, needless_files, noting_loss, remove_needless};
use super::quarter_sums::add_quarters;
use crate::audit::cluster::claim;
use crate::connection::Database;
use crate::day::Day;
use crate::error::DatabaseError;
use crate::locks::{AdvisoryLock, SHARED_DAYS};
use crate::reports::kept::RetentionDays;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Move {
    /// Frees room, so it comes first.
    Cool,
    Warm,
    Copy,
    SumQuarters,
    RemoveFiles,
}

/// `$1`: the days that PostgreSQL keeps, or 0. `$2`: those that minutes are kept. As retention does, it counts age from
/// the end of the sums too.
///
/// A day is copied once it is billed, or when it is due to leave. One that lacks rows of the cube stays, because reports
/// sum its ads instead.
const NEXT: &str = "WITH today AS (
        SELECT (least(now(), before) AT TIME ZONE 'UTC')::date AS today FROM reports.rolled_up WHERE level = 'day'),
    known AS (
        SELECT day, is_cold, has_quarters, $1 > 0 AND day < today - $1 AS is_old,
            day < date_trunc('week', today - $2) AND day >= (SELECT since AT TIME ZONE 'UTC' FROM reports.kept WHERE level = 'minutes')
                AS loses_minutes,
            day IN (TABLE reports.day_without_amounts) AS lacks_amounts, day::timestamp AT TIME ZONE 'UTC' AS first
        FROM today, LATERAL (
            SELECT (SELECT greatest(since, min(begins)) AT TIME ZONE 'UTC'
                FROM reports.kept, (SELECT coalesce(min(begins), now()) AS begins FROM reports.campaign_day) summed
                WHERE level = 'sums' GROUP BY since)::date AS oldest) bounds,
            LATERAL (SELECT oldest + later AS day FROM generate_series(0, today - oldest - 1) later) days
            LEFT JOIN reports.copied_day USING (day)
        WHERE day NOT IN (SELECT day FROM reports.incomplete_day))
    SELECT * FROM (
        SELECT day, CASE
            WHEN is_cold AND (lacks_amounts OR NOT is_old) THEN 1
            WHEN lacks_amounts THEN NULL
            WHEN NOT is_cold AND is_old AND day NOT IN ({shared}) THEN 0
            WHEN NOT has_quarters AND loses_minutes THEN 3
            WHEN is_cold IS NOT NULL OR NOT (is_old OR day IN (SELECT day FROM reports.billed_day)) THEN NULL
            WHEN EXISTS (SELECT FROM reports.cube_day WHERE begins = first OFFSET 0) AND NOT EXISTS (
                SELECT FROM generate_series(first, first + interval '23 hours', '1 hour') hour
                WHERE EXISTS (SELECT FROM reports.campaign_hour WHERE begins = hour OFFSET 0)
                    AND NOT EXISTS (SELECT FROM reports.cube_hour WHERE begins = hour OFFSET 0)) THEN 2
            END AS next FROM known
        UNION ALL (SELECT day, 4 FROM reports.day_file WHERE {needless} LIMIT 1)) moves
    WHERE next IS NOT NULL ORDER BY next, CASE WHEN next = 1 THEN day END DESC, day LIMIT 1";

/// `None`: every day is where it belongs, or an upgrade is not finalised yet.
///
/// # Errors
/// `Sql`.
pub async fn next_move(database: &Database, days: RetentionDays) -> Result<Option<(Move, Day)>, DatabaseError> {
    const MOVES: [Move; 5] = [Move::Cool, Move::Warm, Move::Copy, Move::SumQuarters, Move::RemoveFiles];
    // An earlier release would miss the rows of a cold day, and change a day without its copy.
    if database.may_run_release_without_lifetimes().await? {
        return Ok(None);
    }
    let mut t = database.pool().begin_with("BEGIN READ ONLY; SET LOCAL jit = off").await?;
    let next =
        sqlx::query_as(AssertSqlSafe(NEXT.replace("{needless}", &needless_files()).replace("{shared}", SHARED_DAYS)));
    let next = next.bind(i32::from(days.in_postgres)).bind(i32::from(days.minutes));
    let next: Option<(NaiveDate, i32)> = next.fetch_optional(&mut *t).await?;
    t.commit().await?;
    Ok(next.map(|(day, place)| (MOVES[place.unsigned_abs() as usize], day.into())))
}

/// Makes the next move, after the roll-ups and recalculations that are under way. Returns `false` if there is none now.
///
/// # Errors
/// `ForeignDatabase`; `Sql`; `Archive`; `DayFileLost`, after which the day is incomplete and the others go on.
pub async fn make_move(
    database: &Database,
    cluster: Option<ClusterId>,
    days: RetentionDays,
) -> Result<bool, DatabaseError> {
    let mut session = database.lock(AdvisoryLock::RollUps).await?;
    let mut t = begin(&mut session).await?;
    claim(&mut t, cluster).await?;
    t.commit().await?;
    let next = next_move(database, days).await?;
    tracing::debug!(?next, "moving reports");
    match next {
        None => {}
        Some((Move::Cool, day)) => drop(cool(&mut session, day).await?),
        Some((Move::Warm, day)) => load(database, &mut session, day).await?,
        Some((Move::Copy, day)) => copy(database, &mut session, day).await?,
        Some((Move::RemoveFiles, day)) => remove_needless(database, &mut session, day).await?,
        Some((Move::SumQuarters, day)) => {
            let mut t = begin(&mut session).await?;
            assert!(is_cold(&mut t, day).await?.is_some(), "the lock has kept its copy");
            match add_quarters(&mut t, database, day).await {
                Ok(()) => t.commit().await?,
                Err(error) => {
                    t.rollback().await?;
                    return Err(noting_loss(&mut session, day, error).await);
                }
            }
        }
    }
    session.unlock_all().await?;
    Ok(next.is_some())
}

/// A row of `reports.incomplete_day`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct IncompleteDay {
    pub day: Day,
    /// Otherwise the window writer has missed rows.
    pub lacks_files: bool,
}

/// In order. Days whose reports have expired are left out.
///
/// # Errors
/// `Sql`.
pub async fn incomplete_days(database: &Database) -> Result<Vec<IncompleteDay>, DatabaseError> {
    let days = sqlx::query_as(
        "SELECT day, lacks = 'files' FROM reports.incomplete_day
         WHERE day >= (SELECT since AT TIME ZONE 'UTC' FROM reports.kept WHERE level = 'sums') ORDER BY day",
    );
    let days: Vec<(NaiveDate, bool)> = days.fetch_all(database.pool()).await?;
    Ok(days.into_iter().map(|(day, lacks_files)| IncompleteDay { day: day.into(), lacks_files }).collect())
}

/// For a day that cannot be counted again. One that lacks files stays, until they are put back.
///
/// # Errors
/// `Sql`.
pub async fn forget_incomplete(database: &Database, day: Day) -> Result<(), DatabaseError> {
    let forget = sqlx::query("DELETE FROM reports.incomplete_day WHERE day = $1 AND lacks = 'windows'");
    forget.bind(day.date()).execute(database.pool()).await?;
    Ok(())
}

/// How many of the days are cold.
///
/// # Errors
/// `Sql`.
pub async fn count_cold(database: &Database, days: &[Day]) -> Result<i64, DatabaseError> {
    let cold = sqlx::query_scalar("SELECT count(*) FROM reports.copied_day WHERE is_cold AND day = ANY ($1)");
    Ok(cold.bind(Vec::from_iter(days.iter().map(|day| day.date()))).fetch_one(database.pool()).await?)
}
