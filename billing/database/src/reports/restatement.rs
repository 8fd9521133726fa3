//! `reports.restatement`: each change of a row of `reports.ad_minute` after its window fired. Triggers write it.

use std::ops::Range;

use chrono::NaiveDate;
use clicktally_proto::event_time::{Minute, UnixMillis};
use clicktally_proto::identity::ids::{AdId, CampaignId};
use clicktally_proto::money::Micros;
use sqlx::Row;
use sqlx::postgres::PgRow;

use super::kept::kept;
use crate::column::{from_bigint, from_timestamp, to_bigint, to_timestamp};
use crate::connection::Database;
use crate::day::Day;
use crate::error::DatabaseError;
use crate::row_filter::{RowFilter, has_wanted_dimensions, is_of_wanted_advertiser, wanted_rows};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RestatementCause {
    /// The stream counted a click after its window had fired.
    Correction,
    /// A night replaced a final minute by what the batch has billed.
    Batch,
    /// An operator had a final minute counted again.
    Recalculation,
}

impl RestatementCause {
    pub fn as_str(self) -> &'static str {
        match self {
            RestatementCause::Correction => "correction",
            RestatementCause::Batch => "batch",
            RestatementCause::Recalculation => "recalculation",
        }
    }

    fn of(row: &PgRow) -> Result<RestatementCause, DatabaseError> {
        let text: &str = row.try_get("cause")?;
        let all = [RestatementCause::Correction, RestatementCause::Batch, RestatementCause::Recalculation];
        all.into_iter().find(|cause| cause.as_str() == text).ok_or(DatabaseError::OutOfRange("cause"))
    }
}

/// How the rows of a day have moved by one cause. Changes of opposite sign do not cancel.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DayMovement {
    pub day: Day,
    pub cause: RestatementCause,
    pub changes: u64,
    pub clicks_added: u64,
    pub clicks_removed: u64,
    pub invalid_clicks_added: u64,
    pub invalid_clicks_removed: u64,
    pub last_at_ms: UnixMillis,
}

/// One change of one row. Each pair is (before, after).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Restatement {
    pub campaign_id: CampaignId,
    /// In the order of `Dimension::ALL`.
    pub dimensions: [String; 4],
    pub revision: u64,
    pub cause: RestatementCause,
    pub clicks: (u64, u64),
    pub invalid_clicks: (u64, u64),
    pub spend_micros: (Micros, Micros),
    pub at_ms: UnixMillis,
}

/// By day (UTC) and cause. `campaign_id`: `None` for all.
///
/// # Errors
/// `Expired`; `Sql`; `OutOfRange`.
pub async fn movements(
    database: &Database,
    filter: RowFilter,
    campaign_id: Option<CampaignId>,
    minutes: Range<Minute>,
) -> Result<Vec<DayMovement>, DatabaseError> {
    kept(database).await?.require_minute(minutes.start)?;
    let rows = sqlx::query(concat!(
        "SELECT (minute AT TIME ZONE 'UTC')::date AS day, cause, count(*) AS changes, max(restated_at) AS last_at,
            sum(greatest(clicks_after - clicks_before, 0))::bigint AS added,
            sum(greatest(clicks_before - clicks_after, 0))::bigint AS removed,
            sum(greatest(invalid_after - invalid_before, 0))::bigint AS invalid_added,
            sum(greatest(invalid_before - invalid_after, 0))::bigint AS invalid_removed
         FROM reports.restatement WHERE minute >= $2 AND minute < $3 AND ($4::bigint IS NULL OR campaign_id = $4) AND ",
        has_wanted_dimensions!(),
        is_of_wanted_advertiser!("restatement"),
        " GROUP BY 1, 2 ORDER BY 1, min(restated_at), 2"
    ))
    .bind(wanted_rows(filter))
    .bind(to_timestamp(minutes.start.start_ms())?)
    .bind(to_timestamp(minutes.end.start_ms())?)
    .bind(campaign_id.map(|id| to_bigint(id, "campaign id")).transpose()?)
    .fetch_all(database.pool())
    .await?;
    let movement = |row: &PgRow| {
        Ok(DayMovement {
            day: row.try_get::<NaiveDate, _>("day")?.into(),
            cause: RestatementCause::of(row)?,
            changes: number(row, "changes")?,
            clicks_added: number(row, "added")?,
            clicks_removed: number(row, "removed")?,
            invalid_clicks_added: number(row, "invalid_added")?,
            invalid_clicks_removed: number(row, "invalid_removed")?,
            last_at_ms: from_timestamp(row.try_get("last_at")?)?,
        })
    };
    rows.iter().map(movement).collect()
}

/// The first `limit` changes of one minute of an ad, by revision.
///
/// # Errors
/// `Expired`; `Sql`; `OutOfRange`.
pub async fn restatements_of_window(
    database: &Database,
    filter: RowFilter,
    (ad_id, minute): (AdId, Minute),
    limit: u32,
) -> Result<Vec<Restatement>, DatabaseError> {
    kept(database).await?.require_minute(minute)?;
    let rows = sqlx::query(concat!(
        "SELECT campaign_id, device_type, country, region, ad_format, revision, cause, clicks_before, clicks_after,
            invalid_before, invalid_after, spend_before, spend_after, restated_at
         FROM reports.restatement WHERE minute = $2 AND ad_id = $3 AND ",
        has_wanted_dimensions!(),
        is_of_wanted_advertiser!("restatement"),
        " ORDER BY revision, 1, 2, 3, 4, 5 LIMIT $4"
    ))
    .bind(wanted_rows(filter))
    .bind(to_timestamp(minute.start_ms())?)
    .bind(to_bigint(ad_id, "ad id")?)
    .bind(i64::from(limit))
    .fetch_all(database.pool())
    .await?;
    let restatement = |row: &PgRow| {
        Ok(Restatement {
            campaign_id: number(row, "campaign_id")?,
            dimensions: [row.try_get(1)?, row.try_get(2)?, row.try_get(3)?, row.try_get(4)?],
            revision: number(row, "revision")?,
            cause: RestatementCause::of(row)?,
            clicks: (number(row, "clicks_before")?, number(row, "clicks_after")?),
            invalid_clicks: (number(row, "invalid_before")?, number(row, "invalid_after")?),
            spend_micros: (row.try_get("spend_before")?, row.try_get("spend_after")?),
            at_ms: from_timestamp(row.try_get("restated_at")?)?,
        })
    };
    rows.iter().map(restatement).collect()
}

fn number(row: &PgRow, column: &'static str) -> Result<u64, DatabaseError> {
    from_bigint(row.try_get(column)?, column)
}
