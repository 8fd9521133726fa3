//! The first part of a run's transaction: it writes the day's minutes to `billing.batch_ad_minute` and
//! `billing.batch_signed_price`. No budget is locked meanwhile.

use clicktally_proto::counts::cell_counts::CellKey;
use clicktally_proto::counts::dimensions::Dimension;
use clicktally_proto::event_time::Minute;
use clicktally_proto::signed_price::SignedPrice;
use sqlx::{Postgres, Transaction};

use super::day_rows::{DayRows, DayTable, day_table};
use crate::binary_copy::copy_rows;
use crate::column::{to_bigint, to_timestamp};
use crate::connection::Database;
use crate::day::Day;
use crate::error::DatabaseError;
use crate::locks::{AdvisoryLock, lock_in_transaction};

const AD_MINUTE: DayTable = day_table!(
    "batch_ad_minute",
    12,
    "minute, ad_id, campaign_id, device_type, country, region, ad_format, clicks, invalid_clicks, sophisticated_clicks,
        duplicates, strayed_copies"
);
const SIGNED_PRICE: DayTable =
    day_table!("batch_signed_price", 5, "minute, campaign_id, signed_micros, clicks, disputed_clicks");

/// A row of `billing.batch_ad_minute`.
#[derive(Debug, Clone, Copy)]
pub struct BatchMinute {
    pub key: CellKey,
    pub clicks: u64,
    pub invalid_clicks: u64,
    pub sophisticated_clicks: u64,
    pub duplicates: u64,
    pub strayed_copies: u64,
}

/// A row of `billing.batch_signed_price`.
#[derive(Debug, Clone, Copy)]
pub struct BatchPrice {
    pub minute: Minute,
    pub campaign_id: u64,
    pub signed_price: Option<SignedPrice>,
    pub clicks: u64,
    pub disputed_clicks: u64,
}

/// The transaction that replaces a day's minute rows: only the added rows remain. Dropping it rolls back.
#[derive(Debug)]
pub struct Stage {
    pub(super) t: Transaction<'static, Postgres>,
    pub(super) minutes: DayRows,
    pub(super) prices: DayRows,
}

impl Stage {
    /// # Errors
    /// `Sql`; `OutOfRange`.
    #[clicktally_proto::boxed]
    pub async fn begin(database: &Database, day: Day) -> Result<Stage, DatabaseError> {
        let mut t = database.pool().begin().await?;
        lock_in_transaction(&mut t, AdvisoryLock::DayRows).await?;
        let (from, to) = (day.start().to_rfc3339(), to_timestamp(day.end_ms())?.to_rfc3339());
        let of_day = format!("minute >= '{from}' AND minute < '{to}'");
        let minutes = DayRows::begin(&mut t, AD_MINUTE, of_day.clone()).await?;
        let prices = DayRows::begin(&mut t, SIGNED_PRICE, of_day).await?;
        Ok(Stage { t, minutes, prices })
    }

    /// # Errors
    /// `Sql`; `OutOfRange`; `Miscounted`.
    #[clicktally_proto::boxed]
    pub async fn add(&mut self, minutes: &[BatchMinute], prices: &[BatchPrice]) -> Result<(), DatabaseError> {
        copy_rows(&mut self.t, self.minutes.target(), minutes, |fields, row| {
            let BatchMinute { key: CellKey { minute, id }, clicks, invalid_clicks, sophisticated_clicks, .. } = *row;
            assert!(sophisticated_clicks <= invalid_clicks, "an analysis finds clicks invalid");
            fields.timestamptz(minute.start_ms())?;
            fields.int8(to_bigint(id.ad_id, "ad id")?);
            fields.int8(to_bigint(id.campaign_id, "campaign id")?);
            Dimension::ALL.into_iter().for_each(|dimension| fields.text(&id.dimensions.text(dimension)));
            fields.counts([clicks, invalid_clicks, sophisticated_clicks, row.duplicates, row.strayed_copies])
        })
        .await?;
        if prices.is_empty() {
            return Ok(());
        }
        copy_rows(&mut self.t, self.prices.target(), prices, |fields, row| {
            fields.timestamptz(row.minute.start_ms())?;
            fields.int8(to_bigint(row.campaign_id, "campaign id")?);
            fields.int8(row.signed_price.map_or(0, SignedPrice::micros));
            fields.counts([row.clicks, row.disputed_clicks])
        })
        .await
    }
}
