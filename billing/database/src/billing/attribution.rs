//! What an attribution run reads from PostgreSQL. [`crate::attribution`] has its results.

use std::collections::{BTreeMap, BTreeSet};

use chrono::{DateTime, NaiveDate, Utc};
use clicktally_proto::event_time::UnixMillis;

use crate::column::{from_timestamp, to_timestamp};
use crate::connection::Database;
use crate::day::Day;
use crate::error::DatabaseError;

/// The hash of the inputs of each day that has a result.
///
/// # Errors
/// `Sql`.
#[clicktally_proto::boxed]
pub async fn attributed_inputs(database: &Database) -> Result<BTreeMap<Day, String>, DatabaseError> {
    let all = "SELECT day, inputs_sha256::text FROM billing.attribution_day";
    let rows: Vec<(NaiveDate, String)> = sqlx::query_as(all).fetch_all(database.pool()).await?;
    Ok(rows.into_iter().map(|(day, inputs)| (Day::from(day), inputs)).collect())
}

/// The last of the later days that retract conversions of `day`.
///
/// # Errors
/// `Sql`.
#[clicktally_proto::boxed]
pub async fn last_retraction_day(database: &Database, day: Day) -> Result<Option<Day>, DatabaseError> {
    let last = sqlx::query_scalar("SELECT last_retraction_day FROM billing.retracted_day WHERE day = $1");
    let last: Option<NaiveDate> = last.bind(day.date()).fetch_optional(database.pool()).await?;
    Ok(last.map(Day::from))
}

/// Notes that `day` retracts conversions of these earlier days.
///
/// # Errors
/// `Sql`.
#[clicktally_proto::boxed]
pub async fn note_retracted_days(database: &Database, day: Day, earlier: &BTreeSet<Day>) -> Result<(), DatabaseError> {
    let note = sqlx::query(
        "INSERT INTO billing.retracted_day AS noted SELECT unnest($2), $1
         ON CONFLICT (day) DO UPDATE SET last_retraction_day = $1 WHERE noted.last_retraction_day < $1",
    );
    let earlier = Vec::from_iter(earlier.iter().map(|day| day.date()));
    note.bind(day.date()).bind(earlier).execute(database.pool()).await?;
    Ok(())
}

/// The attribution window in days of each advertiser that has set one.
///
/// # Errors
/// `Sql`.
#[clicktally_proto::boxed]
pub async fn attribution_windows(database: &Database) -> Result<BTreeMap<u64, u32>, DatabaseError> {
    let all = "SELECT advertiser_id, days FROM catalog.attribution_window";
    let rows: Vec<(i64, i32)> = sqlx::query_as(all).fetch_all(database.pool()).await?;
    Ok(rows.into_iter().map(|(advertiser, days)| (advertiser.cast_unsigned(), days.cast_unsigned())).collect())
}

/// The campaigns of a day's newest run, each with the advertiser that it belongs to now.
///
/// # Errors
/// `Sql`.
#[clicktally_proto::boxed]
pub async fn advertisers_of_day(database: &Database, day: Day) -> Result<BTreeMap<u64, u64>, DatabaseError> {
    let rows: Vec<(i64, i64)> = sqlx::query_as(
        "SELECT campaign_id, advertiser_id FROM catalog.campaign
         WHERE campaign_id IN (SELECT campaign_id FROM billing.batch_campaign_day WHERE day = $1)",
    )
    .bind(day.date())
    .fetch_all(database.pool())
    .await?;
    Ok(rows.into_iter().map(|(campaign, advertiser)| (campaign.cast_unsigned(), advertiser.cast_unsigned())).collect())
}

/// When the newest nightly run with a complete attribution was due.
///
/// # Errors
/// `Sql`; `OutOfRange`.
#[clicktally_proto::boxed]
pub async fn newest_attributed_night(database: &Database) -> Result<Option<UnixMillis>, DatabaseError> {
    let newest = "SELECT max(due_at) FROM billing.night WHERE attributed_at IS NOT NULL";
    let due_at: Option<DateTime<Utc>> = sqlx::query_scalar(newest).fetch_one(database.pool()).await?;
    due_at.map(from_timestamp).transpose()
}

/// # Errors
/// `Sql`; `OutOfRange`.
#[clicktally_proto::boxed]
pub async fn note_attributed_night(database: &Database, due_at_ms: UnixMillis) -> Result<(), DatabaseError> {
    let note = sqlx::query("UPDATE billing.night SET attributed_at = now() WHERE due_at = $1");
    note.bind(to_timestamp(due_at_ms)?).execute(database.pool()).await?;
    Ok(())
}
