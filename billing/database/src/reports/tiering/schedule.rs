//! Which day moves next.

use chrono::NaiveDate;
use clicktally_proto::identity::cluster_id::ClusterId;
use sqlx::AssertSqlSafe;

use super::hours::{DAYS_TO_DROP, drop_first_hour};
use super::late_clicks::{DAYS_WITH_LATE_CLICKS, move_late_clicks};
use super::moves::{cool, copy, load, needless_files, remove_needless, remove_unlisted};
use super::quarter_sums::add_quarters;
use crate::audit::cluster::claim;
use crate::connection::Database;
use crate::day::Day;
use crate::error::DatabaseError;
use crate::locks::{AdvisoryLock, LockSession, OWNED_DAYS, try_own_day};
use crate::reports::ReportStore;
use crate::reports::files::lost::noting_loss;
use crate::reports::kept::RetentionDays;
use crate::reports::spans::begin;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Move {
    /// Deletes a copied day's rows from PostgreSQL. It frees space, so it precedes the other moves of whole days.
    Cool,
    Load,
    Copy,
    SumQuarters,
    RemoveFiles,
    /// This move and the next are quick and keep PostgreSQL small, so they come first.
    FileLateClicks,
    DropHour,
}

/// The query for the next move. `$1`: the days that PostgreSQL keeps, or 0. `$2`: the days for which minutes are kept.
/// `$3`: the hours that PostgreSQL keeps, or 0. Like retention, it measures age from the end of the sums if that is
/// earlier than now.
///
/// A day is copied once it is billed, or when it is due to leave PostgreSQL. A day that lacks cube rows stays, because
/// reports then sum its per-ad rows instead.
const NEXT: &str = "WITH today AS (
        SELECT (least(now(), before) AT TIME ZONE 'UTC')::date AS today FROM reports.rolled_up WHERE level = 'day'),
    known AS (
        SELECT day, is_cold, has_quarters, hours, CASE WHEN $3 > 0 THEN is_cold OR day < today - 1
                ELSE $1 > 0 AND day < today - $1 END IS TRUE AS is_old,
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
            WHEN is_cold AND NOT is_old AND hours IS NULL THEN 1
            WHEN lacks_amounts THEN NULL
            WHEN NOT is_cold AND is_old THEN 0
            WHEN NOT has_quarters AND loses_minutes THEN 3
            WHEN is_cold IS NOT NULL OR NOT (is_old OR day IN (SELECT day FROM reports.billed_day)) THEN NULL
            WHEN EXISTS (SELECT FROM reports.cube_day WHERE begins = first OFFSET 0) AND NOT EXISTS (
                SELECT FROM generate_series(first, first + interval '23 hours', '1 hour') hour
                WHERE EXISTS (SELECT FROM reports.campaign_hour WHERE begins = hour OFFSET 0)
                    AND NOT EXISTS (SELECT FROM reports.cube_hour WHERE begins = hour OFFSET 0)) THEN 2
            END AS next FROM known
        UNION ALL (SELECT day, 4 FROM reports.day_file WHERE {needless} LIMIT 1)
        UNION ALL SELECT day, 5 FROM ({late}) late UNION ALL SELECT day, 6 FROM ({dropped}) dropped) moves
    WHERE next IS NOT NULL AND day NOT IN ({owned})
    ORDER BY next < 5, next, CASE WHEN next = 1 THEN day END DESC, day LIMIT 1";

/// The next move and its day. `None` if every day is where it belongs.
///
/// # Errors
/// `Sql`.
#[clicktally_proto::boxed]
pub async fn next_move(database: &Database, days: RetentionDays) -> Result<Option<(Move, Day)>, DatabaseError> {
    const MOVES: [Move; 7] = [
        Move::Cool,
        Move::Load,
        Move::Copy,
        Move::SumQuarters,
        Move::RemoveFiles,
        Move::FileLateClicks,
        Move::DropHour,
    ];
    let hours = days.postgres_hours;
    // Every node runs this long statement all day, so plan it only once for each connection.
    let begin = "BEGIN READ ONLY; SET LOCAL jit = off; SET LOCAL plan_cache_mode = force_generic_plan";
    let mut t = database.pool().begin_with(begin).await?;
    let next = NEXT.replace("{needless}", &needless_files()).replace("{owned}", OWNED_DAYS);
    let next =
        sqlx::query_as(AssertSqlSafe(next.replace("{late}", DAYS_WITH_LATE_CLICKS).replace("{dropped}", DAYS_TO_DROP)));
    let next = next.bind(i32::from(days.in_postgres)).bind(i32::from(days.minutes)).bind(i32::from(hours));
    let next: Option<(NaiveDate, i32)> = next.fetch_optional(&mut *t).await?;
    t.commit().await?;
    Ok(next.map(|(day, place)| (MOVES[place.unsigned_abs() as usize], day.into())))
}

/// Makes the next move, after the roll-ups and recalculations that are under way. Returns `false` if there is none now.
///
/// # Errors
/// `ForeignDatabase`; `Sql`; `Archive`; `DayFileLost`, after which the day is incomplete and other days continue to
/// move.
#[clicktally_proto::boxed]
pub async fn make_move(
    reports: &ReportStore,
    cluster: Option<ClusterId>,
    days: RetentionDays,
) -> Result<bool, DatabaseError> {
    let mut session = reports.lock(AdvisoryLock::RollUps).await?;
    let mut t = begin(session.connection()).await?;
    claim(&mut t, cluster).await?;
    t.commit().await?;
    let next = next_move(reports, days).await?;
    tracing::debug!(?next, "moving reports");
    if let Some((step, day)) = next
        && try_own_day(session.connection(), day).await?
        && let Err(error) = apply(reports, &mut session, step, day).await
    {
        return Err(noting_loss(&mut session, day, error).await);
    }
    session.unlock_all().await?;
    Ok(next.is_some())
}

async fn apply(reports: &ReportStore, session: &mut LockSession, step: Move, day: Day) -> Result<(), DatabaseError> {
    // Late clicks keep arriving, so an interrupted attempt may have left a file that this attempt will not overwrite.
    if matches!(step, Move::Cool | Move::FileLateClicks) {
        remove_unlisted(reports, session, day).await?;
    }
    match step {
        Move::Cool => cool(reports, session, day).await,
        Move::Copy => copy(reports, session, day).await,
        Move::RemoveFiles => remove_needless(reports, session, day).await,
        Move::DropHour => drop_first_hour(session.connection(), reports, day).await,
        Move::Load | Move::SumQuarters | Move::FileLateClicks => {
            let mut t = begin(session.connection()).await?;
            match step {
                Move::Load => load(&mut t, reports, day).await?,
                Move::SumQuarters => add_quarters(&mut t, reports, day).await?,
                _ => move_late_clicks(&mut t, reports, day).await?,
            }
            Ok(t.commit().await?)
        }
    }
}

/// A row of `reports.incomplete_day`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct IncompleteDay {
    pub day: Day,
    pub lacks_files: bool,
    /// The window writer has missed rows.
    pub lacks_windows: bool,
}

/// The days whose reports are incomplete, in order. Days whose reports have expired are left out.
///
/// # Errors
/// `Sql`.
#[clicktally_proto::boxed]
pub async fn incomplete_days(database: &Database) -> Result<Vec<IncompleteDay>, DatabaseError> {
    let days = sqlx::query_as(
        "SELECT day, lacks = 'files', lacks = 'windows' OR windows_before IS NOT NULL FROM reports.incomplete_day
         WHERE day >= (SELECT since AT TIME ZONE 'UTC' FROM reports.kept WHERE level = 'sums') ORDER BY day",
    );
    let days: Vec<(NaiveDate, bool, bool)> = days.fetch_all(database.pool()).await?;
    Ok(days
        .into_iter()
        .map(|(day, lacks_files, lacks_windows)| IncompleteDay { day: day.into(), lacks_files, lacks_windows })
        .collect())
}

/// Clears the mark for missing windows from a day that cannot be counted again. A day that lacks files stays marked
/// until they are restored.
///
/// # Errors
/// `Sql`.
#[clicktally_proto::boxed]
pub async fn forget_incomplete(database: &Database, day: Day) -> Result<(), DatabaseError> {
    let forget = sqlx::query("DELETE FROM reports.incomplete_day WHERE day = $1 AND lacks = 'windows'");
    forget.bind(day.date()).execute(database.pool()).await?;
    Ok(())
}
