//! `reports.kept`: how far back reports go. Older rows may still be there, and no reader may rely on them.

use chrono::{DateTime, Utc};
use clicktally_proto::event_time::Minute;
use sqlx::PgConnection;

use crate::column::to_minute;
use crate::connection::Database;
use crate::error::DatabaseError;

/// For how long rows are kept at least.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RetentionDays {
    pub minutes: u16,
    /// Hours and days.
    pub sums: u16,
    /// The finished days whose rows by ad stay in PostgreSQL. 0: all.
    pub in_postgres: u16,
    /// The hours for which rows by ad stay in PostgreSQL, in place of those days. 0: the days apply.
    pub postgres_hours: u16,
}

/// Both are the begin of a day, and inclusive. Minute 0: nothing has expired yet.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Kept {
    pub minutes_since: Minute,
    /// Hours and days.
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

/// What it names stays for at least five minutes more.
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
