//! `billing.batch_local_day`: what is billed for each local day of campaigns that have a delivery. A budget for the day
//! holds for a local day, which has parts in two days of UTC.

use std::ops::Range;

use clicktally_proto::delivery::LocalDay;
use clicktally_proto::event_time::Minute;
use clicktally_proto::money::{Currency, Micros};
use sqlx::Row;

use super::day_results::{BilledByCampaign, DayReplacement, Usage};
use crate::column::{from_bigint, to_currency, to_signed_price, to_timestamp};
use crate::error::DatabaseError;

/// Minutes that are of one local day by a revision of a campaign's terms.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LocalDaySpan {
    pub campaign_id: i64,
    pub terms_revision: i64,
    pub minutes: Range<Minute>,
    pub local_day: LocalDay,
}

/// A row of `billing.batch_local_day`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LocalDayAmount {
    pub campaign_id: i64,
    pub currency: Currency,
    pub local_day: LocalDay,
    pub amount_micros: Micros,
}

fn to_integer(day: LocalDay) -> Result<i32, DatabaseError> {
    i32::try_from(day.0).map_err(|_| DatabaseError::OutOfRange("a local day"))
}

fn to_local_day(stored: i32) -> Result<LocalDay, DatabaseError> {
    u32::try_from(stored).map(LocalDay).map_err(|_| DatabaseError::OutOfRange("local_day"))
}

impl DayReplacement<'_> {
    /// What the staged cells sum to, by the local days of `spans`. Clicks outside of them have no local day.
    ///
    /// # Errors
    /// `Sql`; `OutOfRange`.
    pub async fn usage(&mut self, spans: &[LocalDaySpan]) -> Result<Vec<Usage>, DatabaseError> {
        let begins =
            spans.iter().map(|span| to_timestamp(span.minutes.start.start_ms())).collect::<Result<Vec<_>, _>>();
        let ends = spans.iter().map(|span| to_timestamp(span.minutes.end.start_ms())).collect::<Result<Vec<_>, _>>();
        let days = spans.iter().map(|span| to_integer(span.local_day)).collect::<Result<Vec<_>, _>>();
        sqlx::query(
            "SELECT stage.campaign_id, stage.terms_revision, signed_micros, local_day,
                sum(clicks)::bigint AS clicks, sum(invalid_clicks)::bigint AS invalid_clicks
             FROM pg_temp.batch_stage stage
             LEFT JOIN unnest($1::bigint[], $2::bigint[], $3::timestamptz[], $4::timestamptz[], $5::integer[])
                AS span (campaign_id, terms_revision, begins, ends, local_day)
                ON span.campaign_id = stage.campaign_id AND span.terms_revision = stage.terms_revision
                AND minute >= begins AND minute < ends
             GROUP BY stage.campaign_id, stage.terms_revision, signed_micros, local_day
             HAVING sum(clicks) > 0 OR sum(invalid_clicks) > 0",
        )
        .bind(spans.iter().map(|span| span.campaign_id).collect::<Vec<_>>())
        .bind(spans.iter().map(|span| span.terms_revision).collect::<Vec<_>>())
        .bind(begins?)
        .bind(ends?)
        .bind(days?)
        .fetch_all(&mut *self.t)
        .await?
        .iter()
        .map(|row| {
            Ok(Usage {
                campaign_id: row.try_get("campaign_id")?,
                terms_revision: row.try_get("terms_revision")?,
                signed_price: to_signed_price(row.try_get("signed_micros")?)?,
                local_day: row.try_get::<Option<i32>, _>("local_day")?.map(to_local_day).transpose()?,
                clicks: from_bigint(row.try_get("clicks")?, "clicks")?,
                invalid_clicks: from_bigint(row.try_get("invalid_clicks")?, "clicks")?,
            })
        })
        .collect()
    }

    /// Adds what the runs of the days around this one bill for local days that reach into it.
    pub(super) async fn add_local_days(&mut self, billed: &mut BilledByCampaign) -> Result<(), DatabaseError> {
        let rows = sqlx::query(
            "SELECT campaign_id, currency::text AS currency, local_day, sum(amount_micros)::bigint AS amount_micros
             FROM billing.batch_local_day
             WHERE day BETWEEN $1 - 2 AND $1 + 2 AND day <> $1
                AND campaign_id IN (SELECT campaign_id FROM pg_temp.batch_stage)
             GROUP BY campaign_id, currency, local_day",
        )
        .bind(self.day.date())
        .fetch_all(&mut *self.t)
        .await?;
        for row in rows {
            let budget = (row.try_get("campaign_id")?, to_currency(row.try_get("currency")?)?);
            let local_day = to_local_day(row.try_get("local_day")?)?;
            billed.entry(budget).or_default().local_days.insert(local_day, row.try_get("amount_micros")?);
        }
        Ok(())
    }

    /// Records what this run bills for local days.
    ///
    /// # Errors
    /// `Sql`; `OutOfRange`.
    pub async fn record_local_days(&mut self, amounts: &[LocalDayAmount]) -> Result<(), DatabaseError> {
        let days = amounts.iter().map(|amount| to_integer(amount.local_day)).collect::<Result<Vec<_>, _>>()?;
        sqlx::query(
            "INSERT INTO billing.batch_local_day (day, campaign_id, currency, local_day, amount_micros)
             SELECT $1, * FROM unnest($2::bigint[], $3::text[], $4::integer[], $5::bigint[])",
        )
        .bind(self.day.date())
        .bind(amounts.iter().map(|amount| amount.campaign_id).collect::<Vec<_>>())
        .bind(amounts.iter().map(|amount| amount.currency.as_str().to_owned()).collect::<Vec<_>>())
        .bind(days)
        .bind(amounts.iter().map(|amount| amount.amount_micros).collect::<Vec<_>>())
        .execute(&mut *self.t)
        .await?;
        Ok(())
    }
}
