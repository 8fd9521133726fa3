//! `billing.reconciled_amount`: what stream and batch charge for the clicks of a campaign-day.

use std::collections::BTreeMap;

use chrono::{DateTime, Utc};
use clicktally_proto::event_time::{Minute, UnixMillis};
use clicktally_proto::money::{Currency, Micros};
use clicktally_proto::signed_price::SignedPrice;
use serde::{Deserialize, Serialize};
use sqlx::{PgConnection, Row};

use super::amounts::{Amounts, CampaignAmounts, CurrencyAmounts};
use crate::column::{from_bigint, from_timestamp, to_currency};
use crate::connection::Database;
use crate::day::Day;
use crate::error::DatabaseError;

/// Valid clicks of a campaign as each side counts them, and what the stream charged for its own.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PricedClicks {
    pub campaign_id: i64,
    /// The minute of the clicks. If the campaign has had one price since an hour before the day, a single row covers
    /// the whole day, dated at its last minute.
    pub minute: Minute,
    pub batch_clicks: i64,
    pub stream_clicks: i64,
    pub stream_micros: Micros,
    /// The log index of the newest change of the stream's counts; 0 where it has none.
    pub newest_revision: i64,
    /// When the campaign got first terms that were dated back; 0 if they were not.
    pub backdated_at_ms: UnixMillis,
    /// The batch's clicks by signed price. Clicks that the batch lacks are taken as unsigned.
    pub by_price: Vec<ClicksAtPrice>,
}

impl PricedClicks {
    /// Keeps one entry for each price.
    pub fn add_at_price(&mut self, more: ClicksAtPrice) {
        match self.by_price.binary_search_by_key(&more.signed_price, |known| known.signed_price) {
            Ok(index) => {
                self.by_price[index].clicks += more.clicks;
                self.by_price[index].disputed_clicks += more.disputed_clicks;
            }
            Err(index) => self.by_price.insert(index, more),
        }
    }
}

/// The batch's valid clicks with one price in their tokens.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClicksAtPrice {
    pub signed_price: Option<SignedPrice>,
    pub clicks: i64,
    /// Number of further clicks at this price that the stream may have counted.
    pub disputed_clicks: i64,
}

/// What the batch makes of a campaign-day.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct BatchAmounts {
    /// Clicks × price, before budgets.
    pub cost_micros: Micros,
    pub billed_micros: Micros,
    pub billed_clicks: i64,
}

/// What the newest run of a day has billed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RunResults {
    pub revision: i32,
    pub bill_sha256: Option<String>,
    pub unique_valid_clicks: u64,
    /// Clicks that were counted and not billed, as (campaign, cause, clicks).
    pub unbilled: Vec<(i64, String, i64)>,
    /// The billed amounts by campaign.
    pub amounts: BTreeMap<i64, BatchAmounts>,
}

/// Reads one snapshot. `None`: the day has no run.
///
/// # Errors
/// `Sql`; `OutOfRange`.
#[clicktally_proto::boxed]
pub async fn newest_results(database: &Database, day: Day) -> Result<Option<RunResults>, DatabaseError> {
    let mut t = database.pool().begin_with("BEGIN ISOLATION LEVEL REPEATABLE READ, READ ONLY").await?;
    let newest = "SELECT revision, bill_sha256::text, unique_valid_clicks FROM billing.batch_run WHERE day = $1
        ORDER BY revision DESC LIMIT 1";
    let run: Option<(i32, Option<String>, i64)> =
        sqlx::query_as(newest).bind(day.date()).fetch_optional(&mut *t).await?;
    let Some((revision, bill_sha256, clicks)) = run else { return Ok(None) };
    let unbilled = "SELECT campaign_id, unbilled_cause, sum(clicks - billed_clicks)::bigint
        FROM billing.batch_campaign_day WHERE day = $1 AND unbilled_cause IS NOT NULL GROUP BY 1, 2";
    let unbilled = sqlx::query_as(unbilled).bind(day.date()).fetch_all(&mut *t).await?;
    let amounts: Vec<(i64, Micros, Micros, i64)> = sqlx::query_as(
        "SELECT campaign_id, least(coalesce(sum(clicks::numeric * price_micros), 0), 9223372036854775807)::bigint,
            least(sum(amount_micros), 9223372036854775807)::bigint, sum(billed_clicks)::bigint
         FROM billing.batch_campaign_day WHERE day = $1 GROUP BY campaign_id",
    )
    .bind(day.date())
    .fetch_all(&mut *t)
    .await?;
    t.commit().await?;
    let amounts = amounts.into_iter().map(|(campaign_id, cost_micros, billed_micros, billed_clicks)| {
        (campaign_id, BatchAmounts { cost_micros, billed_micros, billed_clicks })
    });
    let unique_valid_clicks = from_bigint(clicks, "clicks")?;
    Ok(Some(RunResults { revision, bill_sha256, unique_valid_clicks, unbilled, amounts: amounts.collect() }))
}

/// When each campaign got first terms that were dated back.
///
/// # Errors
/// `Sql`; `OutOfRange`.
#[clicktally_proto::boxed]
pub async fn backdatings(database: &Database) -> Result<BTreeMap<i64, UnixMillis>, DatabaseError> {
    let newest = "SELECT campaign_id, max(accepted_at) FROM catalog.backdating GROUP BY 1";
    let rows: Vec<(i64, DateTime<Utc>)> = sqlx::query_as(newest).fetch_all(database.pool()).await?;
    rows.into_iter().map(|(campaign_id, at)| Ok((campaign_id, from_timestamp(at)?))).collect()
}

pub(super) async fn replace_amounts(
    t: &mut PgConnection,
    day: Day,
    rows: &[CampaignAmounts],
) -> Result<(), DatabaseError> {
    sqlx::query("DELETE FROM billing.reconciled_amount WHERE day = $1").bind(day.date()).execute(&mut *t).await?;
    let column = |value: fn(&Amounts) -> Micros| rows.iter().map(|row| value(&row.amounts)).collect::<Vec<Micros>>();
    let campaigns: Vec<i64> = rows.iter().map(|row| row.campaign_id).collect();
    let currencies: Vec<Option<&str>> = rows.iter().map(|row| row.currency.as_ref().map(Currency::as_str)).collect();
    sqlx::query(
        "INSERT INTO billing.reconciled_amount (day, campaign_id, currency, stream_micros, batch_micros, billed_micros,
                counted_micros, terms_changed_micros, unexplained_micros)
             SELECT $1, * FROM unnest($2::bigint[], $3::text[], $4::bigint[], $5::bigint[], $6::bigint[], $7::bigint[],
                $8::bigint[], $9::bigint[])",
    )
    .bind(day.date())
    .bind(campaigns)
    .bind(currencies)
    .bind(column(|amounts| amounts.stream_micros))
    .bind(column(|amounts| amounts.batch_micros))
    .bind(column(|amounts| amounts.billed_micros))
    .bind(column(|amounts| amounts.counted_micros))
    .bind(column(|amounts| amounts.terms_changed_micros))
    .bind(column(|amounts| amounts.unexplained_micros))
    .execute(&mut *t)
    .await?;
    Ok(())
}

/// The amounts that the last reconciliation of the day compared, by currency.
///
/// # Errors
/// `Sql`; `Currency`.
#[clicktally_proto::boxed]
pub async fn amounts_by_currency(database: &Database, day: Day) -> Result<Vec<CurrencyAmounts>, DatabaseError> {
    // Sums saturate, as the amounts of a campaign do.
    let rows = sqlx::query(
        "SELECT currency::text AS currency,
            least(sum(stream_micros), 9223372036854775807)::bigint AS stream_micros,
            least(sum(batch_micros), 9223372036854775807)::bigint AS batch_micros,
            least(sum(billed_micros), 9223372036854775807)::bigint AS billed_micros,
            greatest(-9223372036854775807, least(sum(counted_micros), 9223372036854775807))::bigint AS counted_micros,
            greatest(-9223372036854775807, least(sum(terms_changed_micros), 9223372036854775807))::bigint
                AS terms_changed_micros,
            least(sum(unexplained_micros), 9223372036854775807)::bigint AS unexplained_micros
         FROM billing.reconciled_amount WHERE day = $1 GROUP BY currency ORDER BY currency NULLS FIRST",
    )
    .bind(day.date())
    .fetch_all(database.pool())
    .await?;
    rows.iter()
        .map(|row| {
            let amounts = Amounts {
                stream_micros: row.try_get("stream_micros")?,
                batch_micros: row.try_get("batch_micros")?,
                billed_micros: row.try_get("billed_micros")?,
                counted_micros: row.try_get("counted_micros")?,
                terms_changed_micros: row.try_get("terms_changed_micros")?,
                unexplained_micros: row.try_get("unexplained_micros")?,
            };
            let currency = row.try_get::<Option<String>, _>("currency")?.map(to_currency).transpose()?;
            Ok(CurrencyAmounts { currency, amounts })
        })
        .collect()
}
