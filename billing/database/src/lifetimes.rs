//! Deletes the records that explain old days in detail (docs/reference/lifetimes.md). No bill and no report needs them.

use sqlx::Connection;

use crate::error::DatabaseError;
use crate::locks::{AdvisoryLock, LockSession, lock_in_transaction};

/// The first day that is kept. As for reports, age is also measured from the end of the sums.
const SINCE: &str =
    "SELECT (least(audit.expiry_time(), min(before)) AT TIME ZONE 'UTC')::date - $1 FROM reports.rolled_up";

/// Deletes the oldest hour of a table, if it is before `$1`.
macro_rules! oldest_hour {
    ($table:literal, $time:literal) => {
        oldest_hour!($table, $time, "$1::date::timestamp AT TIME ZONE 'UTC'")
    };
    ($table:literal, $time:literal, $since:literal) => {
        concat!(
            "DELETE FROM ",
            $table,
            " WHERE $1::date IS NOT NULL AND ",
            $time,
            " < least(",
            $since,
            ", (SELECT min(",
            $time,
            ") FROM ",
            $table,
            ") + interval '1 hour')"
        )
    };
}

/// Deletes the days whose sums have expired.
macro_rules! with_sums {
    ($table:literal) => {
        concat!(
            "DELETE FROM ",
            $table,
            " WHERE day < least($1, (SELECT since AT TIME ZONE 'UTC' FROM reports.kept WHERE level = 'sums'))"
        )
    };
}

/// Each deletes a part, and is repeated.
const IN_PARTS: [&str; 4] = [
    oldest_hour!("billing.batch_ad_minute", "minute"),
    oldest_hour!("billing.batch_signed_price", "minute"),
    // A day can be reconciled for as long as it has its minutes.
    oldest_hour!("reports.late_click", "event_time", "(SELECT since FROM reports.kept WHERE level = 'minutes')"),
    // A day that is not final keeps them: an operator may still have to explain it.
    "WITH expired AS (
        DELETE FROM billing.reconciliation WHERE scope = 'ad_minute' AND day = (
            SELECT min(day) FROM billing.reconciled_day known WHERE day < $1
                AND EXISTS (SELECT FROM billing.reconciliation WHERE day = known.day AND scope = 'ad_minute' OFFSET 0)
                AND NOT EXISTS (SELECT FROM billing.batch_run WHERE day = known.day AND state = 'draft'))
        RETURNING day, cause, clicks)
     INSERT INTO billing.reconciled_cause SELECT day, cause, count(*), sum(clicks), sum(abs(clicks)) FROM expired GROUP BY 1, 2
     ON CONFLICT (day, cause) DO UPDATE SET rows = excluded.rows, clicks = excluded.clicks, differing_clicks = excluded.differing_clicks",
];

const AT_ONCE: [&str; 9] = [
    "DELETE FROM reports.refused_row WHERE refused_at < $1",
    "DELETE FROM billing.night WHERE due_at < $1 AND due_at < (SELECT max(due_at) FROM billing.night WHERE error IS NULL)",
    "DELETE FROM reports.source_quality WHERE span = 'day'
        AND begins < least($1, (SELECT since FROM reports.kept WHERE level = 'sums'))",
    "UPDATE billing.attribution_file SET replaced_at = now() WHERE replaced_at IS NULL
        AND day < least($1, (SELECT since AT TIME ZONE 'UTC' FROM reports.kept WHERE level = 'sums'))",
    with_sums!("billing.attribution_credit"),
    with_sums!("billing.attribution_path"),
    with_sums!("billing.attribution_goal_total"),
    with_sums!("billing.attribution_goal_credit"),
    with_sums!("billing.attribution_goal_path"),
];

/// Deletes some of the details of days that are older than `kept_days`. Returns `false` if none is left.
///
/// # Errors
/// `Sql`.
#[clicktally_proto::boxed]
pub async fn delete_details(session: &mut LockSession, kept_days: u16) -> Result<bool, DatabaseError> {
    assert!(kept_days > 0, "0 stands for ever");
    let mut t = session.connection().begin().await?;
    let since: chrono::NaiveDate = sqlx::query_scalar(SINCE).bind(i32::from(kept_days)).fetch_one(&mut *t).await?;
    lock_in_transaction(&mut t, AdvisoryLock::DayRows).await?;
    let mut deleted = 0;
    for statement in IN_PARTS {
        deleted += sqlx::query(statement).bind(since).execute(&mut *t).await?.rows_affected();
    }
    for statement in AT_ONCE.into_iter().filter(|_| deleted == 0) {
        sqlx::query(statement).bind(since).execute(&mut *t).await?;
    }
    t.commit().await?;
    Ok(deleted > 0)
}

/// Makes one row of the manifest of the expired files at the begin of each partition. Forgets the campaigns
/// that imports and replays gave to clicks which are older than `archive_days`.
///
/// # Errors
/// `Sql`.
#[clicktally_proto::boxed]
pub async fn fold_expired_files(session: &mut LockSession, archive_days: u32) -> Result<(), DatabaseError> {
    assert_eq!(session.lock(), AdvisoryLock::Compactor, "no row is rewritten or merged meanwhile");
    sqlx::query("SELECT billing.fold_expired_files(now())").execute(session.connection()).await?;
    let forget = "DELETE FROM catalog.attributed_click WHERE $1 > 0 AND added_at < audit.expiry_time() - $1 * interval '24 hours'";
    sqlx::query(forget).bind(i64::from(archive_days)).execute(session.connection()).await?;
    Ok(())
}
