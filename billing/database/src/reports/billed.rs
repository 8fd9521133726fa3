//! What report rows are billed and give away (docs/decisions/089-billed-amounts.md). `reports.allocate` has the rule.
//!
//! Promises: on a day of `reports.billed_day`, the rows of a campaign sum at every level to its final documents. The
//! amounts of a day change in one transaction.

use std::ops::Range;

use clicktally_proto::event_time::Minute;
use sqlx::PgConnection;

use crate::column::to_timestamp;
use crate::connection::Database;
use crate::day::Day;
use crate::error::DatabaseError;
use crate::locks::{AdvisoryLock, LockSession};

/// Gives reports the amounts of the newest day that lacks them. Returns `false` if there is none.
///
/// # Errors
/// `Sql`.
pub async fn allocate_next(session: &mut LockSession) -> Result<bool, DatabaseError> {
    assert_eq!(session.lock(), AdvisoryLock::RollUps, "no sum changes meanwhile");
    let next =
        "SELECT reports.allocate(day) FROM (SELECT day FROM reports.day_to_allocate ORDER BY day DESC LIMIT 1) due";
    Ok(sqlx::query(next).fetch_optional(session.connection()).await?.is_some())
}

/// Gives reports the amounts of a day that was just finalised. Does nothing if the day is not summed up yet.
///
/// # Errors
/// `Sql`.
pub async fn allocate_day(database: &Database, day: Day) -> Result<(), DatabaseError> {
    let is_due = sqlx::query_scalar("SELECT EXISTS (SELECT FROM reports.day_to_allocate WHERE day = $1)");
    let is_due: bool = is_due.bind(day.date()).fetch_one(database.pool()).await?;
    if is_due {
        let mut session = database.lock(AdvisoryLock::RollUps).await?;
        allocate_within(session.connection(), &(Minute::of(day.start_ms())..Minute::of(day.end_ms()))).await?;
    }
    Ok(())
}

/// The same for each day that overlaps the minutes. The caller holds the lock of roll-ups.
pub(super) async fn allocate_within(t: &mut PgConnection, minutes: &Range<Minute>) -> Result<(), DatabaseError> {
    sqlx::query(
        "SELECT reports.allocate(day) FROM reports.day_to_allocate
         WHERE day >= ($1 AT TIME ZONE 'UTC')::date AND day < $2 AT TIME ZONE 'UTC'",
    )
    .bind(to_timestamp(minutes.start.start_ms())?)
    .bind(to_timestamp(minutes.end.start_ms())?)
    .execute(t)
    .await?;
    Ok(())
}
