//! Rows of a day for the tasks of the nightly run, in the binary format of `COPY`. The coordinator only hands them on.

use crate::day::Day;
use crate::day_files::Wanted;
use crate::reports::cold::{Kind, Selection, cold_days};
use std::ops::Range;

use clicktally_proto::event_time::{Minute, UnixMillis};
use clicktally_proto::money::Micros;
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt};
use sqlx::postgres::PgPoolCopyExt;

use crate::binary_copy::{Fields, tuples_of};
use crate::column::to_timestamp;
use crate::connection::Database;
use crate::error::DatabaseError;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Export {
    /// Each row is a [`StreamRow`].
    StreamRows,
    /// Each row is a [`ShownRow`].
    ShownRows,
    /// Each row is a [`LateRecord`]. Only valid clicks.
    LateClicks,
}

impl Export {
    fn query(self, from: &str, to: &str) -> String {
        let within = format!("WHERE minute >= '{from}' AND minute < '{to}'");
        let joined = |other: &str| {
            format!(
                "FROM (SELECT * FROM reports.ad_minute {within}) shown LEFT JOIN (SELECT * FROM reports.{other} {within}) other
                    USING (minute, ad_id, campaign_id, device_type, country, region, ad_format)"
            )
        };
        match self {
            Export::StreamRows => format!(
                "SELECT campaign_id, minute, ad_id, coalesce(other.clicks, shown.clicks),
                    coalesce(other.invalid_clicks, shown.invalid_clicks), coalesce(other.spend_micros, shown.spend_micros),
                    coalesce(other.revision, shown.revision), state = 'final' {}",
                joined("overruled_minute")
            ),
            Export::ShownRows => format!(
                "SELECT campaign_id, minute, ad_id, device_type, country, region, ad_format, shown.clicks, invalid_clicks,
                    spend_micros, cost_sum_micros, cost_count, least(invalid_clicks, coalesce(other.clicks, 0)),
                    coalesce(unique_users, 0)::bigint, coalesce(user_sketch, '') {}",
                joined("sophisticated_minute")
            ),
            Export::LateClicks => format!(
                "SELECT click_id, shard::bigint, log_offset FROM reports.late_click
                 WHERE valid AND event_time >= '{from}' AND event_time < '{to}'"
            ),
        }
    }

    /// The fields of each row whose event time is within the span. No field is null.
    ///
    /// # Errors
    /// `Sql`; `OutOfRange`.
    pub async fn rows(
        self,
        database: &Database,
        span: Range<UnixMillis>,
    ) -> Result<BoxStream<'static, Result<bytes::Bytes, DatabaseError>>, DatabaseError> {
        let query = self.query(&to_timestamp(span.start)?.to_rfc3339(), &to_timestamp(span.end)?.to_rfc3339());
        let messages = database.pool().copy_out_raw(&format!("COPY ({query}) TO STDOUT BINARY")).await?;
        Ok(tuples_of(messages).map_ok(|tuple| tuple.slice(size_of::<i16>()..)).boxed())
    }
}

/// The campaign and the minute of a [`StreamRow`] or a [`ShownRow`].
pub fn window_of(row: &[u8]) -> (u64, Minute) {
    let mut fields = Fields(row);
    (fields.bigint().cast_unsigned(), fields.minute())
}

/// What the stream has said of a row of `reports.ad_minute`, also if a night has changed the row since.
#[derive(Debug, Clone, Copy)]
pub struct StreamRow {
    pub campaign_id: i64,
    pub minute: Minute,
    pub ad_id: i64,
    pub clicks: i64,
    pub invalid_clicks: i64,
    pub spend_micros: Micros,
    pub revision: i64,
    pub is_final: bool,
}

impl StreamRow {
    pub fn of(row: &[u8]) -> StreamRow {
        let mut fields = Fields(row);
        StreamRow {
            campaign_id: fields.bigint(),
            minute: fields.minute(),
            ad_id: fields.bigint(),
            clicks: fields.bigint(),
            invalid_clicks: fields.bigint(),
            spend_micros: fields.bigint(),
            revision: fields.bigint(),
            is_final: fields.bytes() == [1],
        }
    }
}

/// A row of `reports.ad_minute` as reports show it.
#[derive(Debug, Clone, Copy)]
pub struct ShownRow<'a> {
    pub campaign_id: u64,
    pub minute: Minute,
    pub ad_id: u64,
    /// In the order of `Dimension::ALL`.
    pub dimensions: [&'a str; 4],
    /// Clicks, invalid clicks, spend, the sum and the count of costs, and the invalid clicks that an analysis found.
    pub numbers: [i64; 6],
    pub unique_users: u64,
    pub user_sketch: &'a [u8],
}

impl<'a> ShownRow<'a> {
    pub fn of(row: &'a [u8]) -> ShownRow<'a> {
        let mut fields = Fields(row);
        ShownRow {
            campaign_id: fields.bigint().cast_unsigned(),
            minute: fields.minute(),
            ad_id: fields.bigint().cast_unsigned(),
            dimensions: std::array::from_fn(|_| fields.text()),
            numbers: std::array::from_fn(|_| fields.bigint()),
            unique_users: fields.bigint().cast_unsigned(),
            user_sketch: fields.bytes(),
        }
    }
}

/// The record of the raw log that held a click which came after its window was final. The click is not in
/// `reports.ad_minute`, but on the invoice.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct LateRecord {
    pub click_id: u64,
    pub shard: u64,
    pub log_offset: u64,
}

impl LateRecord {
    pub fn of(row: &[u8]) -> LateRecord {
        let mut fields = Fields(row);
        let [click_id, shard, log_offset] = std::array::from_fn(|_| fields.bigint().cast_unsigned());
        LateRecord { click_id, shard, log_offset }
    }
}

/// The valid late clicks of a day, also if it is cold.
///
/// # Errors
/// `Sql`; `Archive`; `DayFileLost`.
pub async fn late_records(database: &Database, day: Day) -> Result<Vec<LateRecord>, DatabaseError> {
    // Before the copy: a day that moves meanwhile has them in one of the two.
    let rows = Export::LateClicks.rows(database, day.start_ms()..day.end_ms()).await?;
    let mut late: Vec<LateRecord> = rows.map_ok(|row| LateRecord::of(&row)).try_collect().await?;
    let mut t = database.pool().acquire().await?;
    let days = cold_days(&mut t, &(Minute::of(day.start_ms())..Minute::of(day.end_ms()))).await?;
    let mut files = Selection { days, wanted: Wanted::default() }.read(&mut t, database, Kind::LateClick).await?;
    while let Some(tuples) = files.try_next().await? {
        let rows = Fields::of_tuples(&tuples).map(|mut fields| [(); 7].map(|()| fields.bigint().cast_unsigned()));
        late.extend(rows.filter_map(|[.., click_id, log_offset, shard, valid]| {
            (valid == 1).then_some(LateRecord { click_id, shard, log_offset })
        }));
    }
    late.sort_unstable_by_key(|record| record.click_id);
    late.dedup_by_key(|record| record.click_id);
    Ok(late)
}
