//! `billing.batch_campaign_day` over a past period: what campaigns had, and what was billed for it.

use chrono::NaiveDate;
use clicktally_proto::money::{Currency, Micros};
use clicktally_proto::signed_price::SignedPrice;
use sqlx::Row;

use crate::column::{from_bigint, not_negative, to_currency, to_signed_price};
use crate::connection::Database;
use crate::day::Day;
use crate::error::DatabaseError;

/// A campaign on one day at one price, under the terms that its clicks fell under.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PastUsage {
    pub campaign_id: i64,
    pub currency: Currency,
    pub price_micros: Micros,
    /// The price again, if it is a signed price; `None` for the price of the terms.
    pub signed_price: Option<SignedPrice>,
    /// Distinct valid clicks, billed or not.
    pub clicks: u64,
    pub billed_clicks: u64,
    pub amount_micros: Micros,
    /// The budget of these terms.
    pub budget_micros: Micros,
    /// Everything that was billed before the period, in this currency.
    pub billed_before_micros: Micros,
}

/// The campaigns' usage in the period, ordered by campaign, currency, day, terms and descending price. Clicks long
/// after a stop are left out, because no other terms would bill them.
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
    let (first, last): (NaiveDate, NaiveDate) = (first.date(), last.date());
    let rows = sqlx::query(
        "WITH before AS (
            SELECT campaign_id, currency, sum(amount_micros)::bigint AS billed FROM billing.batch_campaign_day
            WHERE campaign_id = ANY ($3) AND day < $1 GROUP BY campaign_id, currency)
         SELECT result.campaign_id, result.currency::text AS currency, price_micros, clicks, billed_clicks, amount_micros,
            CASE WHEN is_signed THEN price_micros ELSE 0 END AS signed_micros,
            terms.budget_micros, coalesce(before.billed, 0) AS billed_before
         FROM billing.batch_campaign_day result
         JOIN catalog.campaign_terms terms
            ON terms.campaign_id = result.campaign_id AND terms.revision = result.terms_revision
         LEFT JOIN before ON before.campaign_id = result.campaign_id AND before.currency = result.currency
         WHERE day BETWEEN $1 AND $2 AND result.campaign_id = ANY ($3) AND NOT terms.is_stopped
         ORDER BY result.campaign_id, result.currency, day, terms_revision, price_micros DESC",
    )
    .bind(first)
    .bind(last)
    .bind(campaigns)
    .fetch_all(database.pool())
    .await?;
    rows.iter()
        .map(|row| {
            Ok(PastUsage {
                campaign_id: row.try_get("campaign_id")?,
                currency: to_currency(row.try_get("currency")?)?,
                price_micros: not_negative(row.try_get("price_micros")?, "price")?,
                signed_price: to_signed_price(row.try_get("signed_micros")?)?,
                clicks: from_bigint(row.try_get("clicks")?, "clicks")?,
                billed_clicks: from_bigint(row.try_get("billed_clicks")?, "clicks")?,
                amount_micros: not_negative(row.try_get("amount_micros")?, "amount")?,
                budget_micros: not_negative(row.try_get("budget_micros")?, "budget")?,
                billed_before_micros: not_negative(row.try_get("billed_before")?, "amount")?,
            })
        })
        .collect()
}
