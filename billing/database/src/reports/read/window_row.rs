//! `reports.ad_minute` row by row, for questions that only SQL can ask.

use crate::binary_copy::Fields;
use crate::day::Day;
use crate::reports::ReportStore;
use crate::reports::files::{CountsRow, Kind, Selection, cold_spans};
use crate::reports::kept::kept_in;
use clicktally_proto::event_time::Minute;
use clicktally_proto::money::Micros;
use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryStreamExt};
use sqlx::PgConnection;
use sqlx::Row;

use crate::column::{from_bigint, to_timestamp};
use crate::error::DatabaseError;

/// What one combination of dimensions has in one minute. Ids are as their users write them, and a dimension that clicks
/// do not name is empty.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WindowRow {
    pub minute: Minute,
    pub ad_id: String,
    pub campaign_id: String,
    pub country: String,
    pub region: String,
    pub device_type: String,
    pub ad_format: String,
    pub state: String,
    pub clicks: u64,
    pub invalid_clicks: u64,
    /// An estimate. `None` in a row written before users were kept.
    pub unique_users: Option<u64>,
    pub revision: u64,
    pub spend_micros: Micros,
}

/// Streams a day's rows from one snapshot, a minute or a file at a time. The stream holds a connection of the pool.
///
/// # Errors
/// `Sql`; `Archive`; `DayFileLost`; `OutOfRange` for a value that no writer of ours stores.
#[clicktally_proto::boxed]
pub async fn windows_of_day(
    reports: &ReportStore,
    day: Day,
) -> Result<BoxStream<'static, Result<Vec<WindowRow>, DatabaseError>>, DatabaseError> {
    let mut t = reports.pool().begin_with("BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY").await?;
    let mut minutes = day.minutes();
    let mut copied = stream::empty().boxed();
    if let Some(cold) = cold_spans(&mut t, &minutes).await?.pop()
        && kept_in(&mut t).await?.minutes_since <= minutes.start
    {
        let files = Selection::of_day(day).read(&mut t, reports, Kind::Minute).await?;
        let rows = |tuples: Vec<u8>| std::future::ready(Fields::of_tuples(&tuples).map(copied_row).collect());
        copied = files.and_then(rows).boxed();
        minutes.start = cold.end;
    }
    let next = move |(mut t, minute): (sqlx::Transaction<'static, sqlx::Postgres>, Minute)| async move {
        if minute == minutes.end {
            return Ok(None);
        }
        Ok(Some((windows_of_minute(&mut t, minute).await?, (t, Minute(minute.0 + 1)))))
    };
    Ok(copied.chain(stream::try_unfold((t, minutes.start), next)).boxed())
}

fn copied_row(fields: Fields<'_>) -> Result<WindowRow, DatabaseError> {
    let row = CountsRow::of(fields, Kind::Minute)?;
    let written = |text: &str, id: u64| if text.is_empty() { id.to_string() } else { text.to_owned() };
    let [device_type, country, region, ad_format] = row.dimensions.map(str::to_owned);
    Ok(WindowRow {
        minute: row.begins,
        ad_id: written(row.ad_text, row.ad_id),
        campaign_id: written(row.campaign_text, row.campaign_id),
        country,
        region,
        device_type,
        ad_format,
        state: row.state.to_owned(),
        clicks: row.counts.clicks,
        invalid_clicks: row.counts.invalid_clicks,
        unique_users: row.unique_users,
        revision: row.counts.revision,
        spend_micros: row.counts.spend_micros,
    })
}

async fn windows_of_minute(t: &mut PgConnection, minute: Minute) -> Result<Vec<WindowRow>, DatabaseError> {
    let rows = sqlx::query(
        "SELECT coalesce(nullif(ad_text, ''), ad_id::text), coalesce(nullif(campaign_text, ''), campaign_id::text), country,
            region, device_type, ad_format, state, clicks, invalid_clicks, unique_users, revision, spend_micros
         FROM reports.ad_minute WHERE minute = $1 ORDER BY ad_id, campaign_id, device_type, country, region, ad_format",
    )
    .bind(to_timestamp(minute.start_ms())?)
    .fetch_all(t)
    .await?;
    let row = |row: &sqlx::postgres::PgRow| {
        let number = |column: usize| from_bigint(row.try_get(column)?, "a count");
        let users: Option<i64> = row.try_get(9)?;
        Ok(WindowRow {
            minute,
            ad_id: row.try_get(0)?,
            campaign_id: row.try_get(1)?,
            country: row.try_get(2)?,
            region: row.try_get(3)?,
            device_type: row.try_get(4)?,
            ad_format: row.try_get(5)?,
            state: row.try_get(6)?,
            clicks: number(7)?,
            invalid_clicks: number(8)?,
            unique_users: users.map(|users| from_bigint(users, "unique users")).transpose()?,
            revision: number(10)?,
            spend_micros: row.try_get(11)?,
        })
    };
    rows.iter().map(row).collect()
}
