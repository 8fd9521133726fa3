//! `reports.kept`: how far back reports go. Older rows may still be there, and no reader may rely on them.

use chrono::{DateTime, Utc};
use clicktally_proto::event_time::Minute;
use sqlx::PgConnection;

use crate::column::to_minute;
use crate::connection::Database;
use crate::error::DatabaseError;

/// The minimum retention of report rows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RetentionDays {
    pub minutes: u16,
    /// The days for which hourly and daily sums are kept.
    pub sums: u16,
    /// The number of finished days whose per-ad rows stay in PostgreSQL. 0: all days.
    pub in_postgres: u16,
    /// The number of hours for which per-ad rows stay in PostgreSQL. It overrides `in_postgres`, unless it is 0.
    pub postgres_hours: u16,
}

/// The oldest times that reports still have. Both are the start of a day, and inclusive. Minute 0: nothing has expired
/// yet.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Kept {
    pub minutes_since: Minute,
    /// The oldest time that hourly and daily sums still have.
    pub sums_since: Minute,
}

impl Kept {
    /// # Errors
    /// `Expired`.
    pub fn require_minute(self, minute: Minute) -> Result<(), DatabaseError> {
        require("counts by minute", self.minutes_since, minute)
    }

    pub(super) fn require_sums(self, minute: Minute) -> Result<(), DatabaseError> {
        require("reports", self.sums_since, minute)
    }
}

fn require(what: &'static str, since: Minute, minute: Minute) -> Result<(), DatabaseError> {
    if minute >= since { Ok(()) } else { Err(DatabaseError::Expired { what, since }) }
}

/// Reads how far back reports go. Rows within the returned bounds stay for at least five more minutes.
///
/// # Errors
/// `Sql`; `OutOfRange`.
#[clicktally_proto::boxed]
pub async fn kept(database: &Database) -> Result<Kept, DatabaseError> {
    kept_in(&mut *database.pool().acquire().await?).await
}

pub(super) async fn kept_in(t: &mut PgConnection) -> Result<Kept, DatabaseError> {
    let (minutes, sums): (DateTime<Utc>, DateTime<Utc>) = sqlx::query_as(
        "SELECT minutes.since, sums.since FROM reports.kept minutes, reports.kept sums
         WHERE minutes.level = 'minutes' AND sums.level = 'sums'",
    )
    .fetch_one(t)
    .await?;
    Ok(Kept { minutes_since: to_minute(minutes)?, sums_since: to_minute(sums)? })
}
