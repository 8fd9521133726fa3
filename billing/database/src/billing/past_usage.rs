//! `billing.batch_campaign_day` over a past period: what campaigns had, and what was billed for it.

use chrono::NaiveDate;
use clicktally_proto::money::{Currency, Micros};
use sqlx::Row;

use super::usage::Usage;
use crate::column::{from_bigint, not_negative, to_currency, to_signed_price};
use crate::connection::Database;
use crate::day::Day;
use crate::error::DatabaseError;

/// A campaign on one day at one price, under the terms that its clicks fell under.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PastUsage {
    pub day: Day,
    /// Its valid clicks, without their order and their local days.
    pub usage: Usage,
    pub currency: Currency,
    pub billed_clicks: u64,
    pub amount_micros: Micros,
}

/// The campaigns' usage in the period, ordered by day. Clicks long after a stop are left out, because no other terms
/// would bill them.
///
/// # Errors
/// `Sql`; `Currency`; `OutOfRange`.
#[clicktally_proto::boxed]
pub async fn past_usage(
    database: &Database,
    first: Day,
    last: Day,
    campaigns: &[i64],
) -> Result<Vec<PastUsage>, DatabaseError> {
    let rows = sqlx::query(
        "SELECT day, result.campaign_id, terms_revision, result.currency::text AS currency, clicks, billed_clicks,
            amount_micros, CASE WHEN is_signed THEN price_micros ELSE 0 END AS signed_micros
         FROM billing.batch_campaign_day result
         JOIN catalog.campaign_terms terms
            ON terms.campaign_id = result.campaign_id AND terms.revision = result.terms_revision
         WHERE day BETWEEN $1 AND $2 AND result.campaign_id = ANY ($3) AND NOT terms.is_stopped
         ORDER BY day",
    )
    .bind(first.date())
    .bind(last.date())
    .bind(campaigns)
    .fetch_all(database.pool())
    .await?;
    rows.iter()
        .map(|row| {
            let day = Day::from(row.try_get::<NaiveDate, _>("day")?);
            let usage = Usage {
                campaign_id: row.try_get("campaign_id")?,
                terms_revision: row.try_get("terms_revision")?,
                signed_price: to_signed_price(row.try_get("signed_micros")?)?,
                minute: day.minutes().start,
                clicks: from_bigint(row.try_get("clicks")?, "clicks")?,
                ..Usage::default()
            };
            Ok(PastUsage {
                day,
                usage,
                currency: to_currency(row.try_get("currency")?)?,
                billed_clicks: from_bigint(row.try_get("billed_clicks")?, "clicks")?,
                amount_micros: not_negative(row.try_get("amount_micros")?, "amount")?,
            })
        })
        .collect()
}
