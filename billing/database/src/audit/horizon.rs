//! `audit.horizon`, and the other stored times that a wrong clock leaves behind.

use clicktally_proto::event_time::{Minute, UnixMillis};
use clicktally_proto::horizon::Horizon;
use clicktally_proto::identity::shard_key::GroupId;
use sqlx::Connection;

use crate::column::{from_timestamp, to_timestamp};
use crate::connection::Database;
use crate::error::DatabaseError;
use crate::locks::AdvisoryLock;

/// Each takes the present time.
const REWINDS: [&str; 14] = [
    // The stream will count these days again, over rows and copies that were written too early. Counting them from the
    // raw clicks when they are over replaces both.
    "INSERT INTO reports.incomplete_day SELECT day, 'windows', (day + 1)::timestamp AT TIME ZONE 'UTC' FROM (
        SELECT day FROM reports.copied_day WHERE (day + coalesce(hours, 24) * interval '1 hour') AT TIME ZONE 'UTC' > $1
        UNION SELECT day FROM reports.batch_day WHERE (day + 1)::timestamp AT TIME ZONE 'UTC' > $1
        UNION SELECT (minute AT TIME ZONE 'UTC')::date FROM reports.ad_minute WHERE minute > $1
        UNION SELECT day FROM billing.archived_day WHERE day::timestamp AT TIME ZONE 'UTC' > $1 + interval '1 hour') early
     ON CONFLICT (day) DO UPDATE SET windows_before = excluded.windows_before",
    "UPDATE reports.rolled_up SET before = date_trunc(level, $1, 'UTC') WHERE before > $1",
    "UPDATE reports.rolled_up SET inherited_before = date_trunc(level, $1, 'UTC') WHERE inherited_before > $1",
    "DELETE FROM reports.top_ads WHERE minute >= date_trunc('minute', $1)",
    "UPDATE reports.anomaly_progress SET checked_before = date_trunc('minute', $1) WHERE checked_before > $1",
    "INSERT INTO billing.early_run SELECT day, revision FROM billing.batch_run
     WHERE state = 'final' AND computed_at > $1 AND day >= ($1 AT TIME ZONE 'UTC')::date - 1 ON CONFLICT DO NOTHING",
    "DELETE FROM billing.night WHERE due_at > $1",
    "UPDATE billing.schedule_start SET at = $1 WHERE at > $1",
    "UPDATE catalog.terms_export SET complete_to = $1 WHERE complete_to > $1",
    "UPDATE catalog.webhook SET post_at = $1, retry_at = $1 WHERE greatest(post_at, retry_at) > $1 + interval '1 hour'",
    "UPDATE reports.anomaly SET post_at = $1 WHERE post_at > $1 + interval '1 hour'",
    "UPDATE billing.replaced_file SET replaced_at = $1 WHERE replaced_at > $1",
    "UPDATE audit.last_backup SET finished_at = $1 WHERE finished_at > $1",
    "UPDATE audit.horizon SET at = least(at, $1 + interval '24 hours')",
];

/// # Errors
/// `Sql`; `OutOfRange`.
#[clicktally_proto::boxed]
pub async fn horizon(database: &Database) -> Result<Horizon, DatabaseError> {
    let at = sqlx::query_scalar("SELECT at FROM audit.horizon").fetch_one(database.pool()).await?;
    from_timestamp(at).map(Horizon)
}

/// Never lowers it, because an operator may have confirmed the clock meanwhile.
///
/// # Errors
/// `Sql`; `OutOfRange`.
#[clicktally_proto::boxed]
pub async fn raise_horizon(database: &Database, Horizon(at_ms): Horizon) -> Result<(), DatabaseError> {
    let raise = sqlx::query("UPDATE audit.horizon SET at = $1 WHERE at < $1");
    Ok(raise.bind(to_timestamp(at_ms)?).execute(database.pool()).await.map(drop)?)
}

/// Call it after a group has rewound its time. Its windows are complete before `published_before`.
///
/// # Errors
/// `Sql`; `OutOfRange`.
#[clicktally_proto::boxed]
pub async fn rewind_times(
    database: &Database,
    group: GroupId,
    published_before: Minute,
    now_ms: UnixMillis,
) -> Result<(), DatabaseError> {
    let mut session = database.lock(AdvisoryLock::RollUps).await?;
    let mut t = session.connection().begin().await?;
    let lower = sqlx::query("UPDATE reports.complete_before SET minute = least(minute, $2) WHERE group_id = $1");
    lower.bind(i32::from(group.0)).bind(to_timestamp(published_before.start_ms())?).execute(&mut *t).await?;
    for rewind in REWINDS {
        sqlx::query(rewind).bind(to_timestamp(now_ms)?).execute(&mut *t).await?;
    }
    t.commit().await?;
    session.unlock_all().await
}
