//! `billing.batch_local_day`: what is billed for each local day of campaigns with a daily budget. A budget for the day
//! holds for a local day, which has parts in two days of UTC.

use std::ops::Range;

use clicktally_proto::delivery::LocalDay;
use clicktally_proto::event_time::Minute;
use clicktally_proto::money::{Currency, Micros};
use serde::{Deserialize, Serialize};
use sqlx::{PgConnection, Row};

use super::day_results::DayReplacement;
use super::usage::BilledByCampaign;
use crate::column::{to_currency, to_timestamp};
use crate::day::Day;
use crate::error::DatabaseError;

/// The minutes that belong to one local day under a revision of a campaign's terms.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LocalDaySpan {
    pub campaign_id: i64,
    pub terms_revision: i64,
    pub minutes: Range<Minute>,
    pub local_day: LocalDay,
}

/// The local day of a first daily budget, which has begun on the UTC day before.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DayBeginning {
    pub campaign_id: i64,
    pub currency: Currency,
    pub local_day: LocalDay,
    pub midnight: Minute,
}

/// A row of `billing.batch_local_day`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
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

/// Adds what the runs of the days around this one bill for local days that reach into it.
pub(super) async fn add_local_days(
    connection: &mut PgConnection,
    day: Day,
    campaigns: &[i64],
    billed: &mut BilledByCampaign,
) -> Result<(), DatabaseError> {
    let rows = sqlx::query(
        "SELECT campaign_id, currency::text AS currency, local_day, sum(amount_micros)::bigint AS amount_micros,
            coalesce(sum(amount_micros) FILTER (WHERE day > $1), 0)::bigint AS later_micros
         FROM billing.batch_local_day
         WHERE day BETWEEN $1 - 2 AND $1 + 2 AND day <> $1
            AND campaign_id IN (SELECT unnest($2::bigint[]))
         GROUP BY campaign_id, currency, local_day",
    )
    .bind(day.date())
    .bind(campaigns)
    .persistent(false)
    .fetch_all(&mut *connection)
    .await?;
    for row in rows {
        let budget = (row.try_get("campaign_id")?, to_currency(row.try_get("currency")?)?);
        let local_day = to_local_day(row.try_get("local_day")?)?;
        let elsewhere = billed.entry(budget).or_default();
        elsewhere.local_days.insert(local_day, row.try_get("amount_micros")?);
        elsewhere.later_local_days.insert(local_day, row.try_get("later_micros")?);
    }
    Ok(())
}

/// Adds what the previous UTC day billed for these local days, because it may have run before their daily budgets
/// were set. Running it again would cost a whole day for one campaign. So the amount comes from the hourly reports,
/// capped at that day's bill.
pub(super) async fn add_day_beginnings(
    connection: &mut PgConnection,
    day: Day,
    billed: &mut BilledByCampaign,
    beginnings: &[DayBeginning],
) -> Result<(), DatabaseError> {
    if beginnings.is_empty() {
        return Ok(());
    }
    let midnights = beginnings.iter().map(|beginning| to_timestamp(beginning.midnight.start_ms()));
    let amounts: Vec<Micros> = sqlx::query_scalar(
        "SELECT greatest(0, least(
            (SELECT coalesce(sum(spend_micros - unbilled_micros), 0)
             FROM generate_series(date_trunc('hour', midnight, 'UTC'), $2 - interval '1 hour', interval '1 hour') begins
             JOIN reports.campaign_hour USING (begins) WHERE campaign_id = id),
            (SELECT coalesce(sum(amount_micros), 0) FROM billing.batch_campaign_day WHERE day = $1 - 1 AND campaign_id = id)))::bigint
         FROM unnest($3::bigint[], $4::timestamptz[]) WITH ORDINALITY AS beginning (id, midnight, place) ORDER BY place",
    )
    .bind(day.date())
    .bind(day.start())
    .bind(Vec::from_iter(beginnings.iter().map(|beginning| beginning.campaign_id)))
    .bind(midnights.collect::<Result<Vec<_>, _>>()?)
    .fetch_all(&mut *connection)
    .await?;
    for (&DayBeginning { campaign_id, currency, local_day, .. }, micros) in beginnings.iter().zip(amounts) {
        let known = billed.entry((campaign_id, currency)).or_default().local_days.entry(local_day).or_default();
        *known = micros.max(*known);
    }
    Ok(())
}

impl DayReplacement {
    /// Records what this run bills for local days.
    ///
    /// # Errors
    /// `Sql`; `OutOfRange`.
    #[clicktally_proto::boxed]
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
