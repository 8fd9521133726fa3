//! `billing.billed_late_total`: what final bills charge each campaign for late and imported clicks, and what nightly
//! verdicts give back to it.
//!
//! Triggers maintain the billed-late amount, in the transaction that finalises or reconciles a day.
//! `billing.billed_late_of` has the rule. Each billing run and each rescore sets the credits of its day.

use std::collections::BTreeMap;
use std::ops::Range;

use chrono::{DateTime, Utc};
use clicktally_proto::command::NightlyCredit;
use clicktally_proto::event_time::{Minute, UnixMillis};
use clicktally_proto::identity::ids::CampaignId;
use clicktally_proto::judged_clicks::CREDIT_MS_MAX;
use clicktally_proto::money::{Currency, Micros};
use sqlx::Row;

use crate::column::{from_timestamp, to_currency, to_minute, to_timestamp};
use crate::connection::Database;
use crate::day::Day;
use crate::error::DatabaseError;

/// A version of the billing figures that budgets copy. It changes with any total, with the cost of imports, and with
/// each run that becomes final.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BillsVersion {
    of_totals: i64,
    final_runs: i64,
    of_imports: (i64, i64),
}

/// # Errors
/// `Sql`.
#[clicktally_proto::boxed]
pub async fn bills_version(database: &Database) -> Result<BillsVersion, DatabaseError> {
    let newest = "SELECT (SELECT coalesce(max(version), 0) FROM billing.billed_late_total),
        (SELECT count(*) FROM billing.batch_run WHERE state = 'final'), coalesce(max(version), 0), count(*)
        FROM billing.imported_spend";
    let (of_totals, final_runs, newest, rows) = sqlx::query_as(newest).fetch_one(database.pool()).await?;
    Ok(BillsVersion { of_totals, final_runs, of_imports: (newest, rows) })
}

/// The positive billed-late totals, by campaign and currency. Amounts saturate at `i64::MAX`.
///
/// # Errors
/// `Sql`; `Currency`.
#[clicktally_proto::boxed]
pub async fn billed_late_totals(
    database: &Database,
) -> Result<BTreeMap<(CampaignId, Currency), Micros>, DatabaseError> {
    let totals = "SELECT campaign_id, currency::text, least(amount_micros, 9223372036854775807)::bigint
        FROM billing.billed_late_total WHERE amount_micros > 0";
    let rows: Vec<(i64, String, Micros)> = sqlx::query_as(totals).fetch_all(database.pool()).await?;
    rows.into_iter().map(|(id, currency, micros)| Ok(((id.cast_unsigned(), to_currency(currency)?), micros))).collect()
}

/// The spans around the day in which a region lagged so far that budgets paid for late clicks on their arrival.
///
/// # Errors
/// `Sql`; `OutOfRange`.
#[clicktally_proto::boxed]
pub async fn region_delays(database: &Database, day: Day) -> Result<Vec<Range<UnixMillis>>, DatabaseError> {
    let delays = "SELECT from_time, least(to_time, $2) FROM billing.region_delay
        WHERE to_time > $1 AND from_time < $2 ORDER BY 1, 2";
    let rows: Vec<(DateTime<Utc>, DateTime<Utc>)> =
        sqlx::query_as(delays).bind(day.start()).bind(to_timestamp(day.end_ms())?).fetch_all(database.pool()).await?;
    rows.into_iter().map(|(from, to)| Ok(from_timestamp(from)?..from_timestamp(to)?)).collect()
}

/// What the nightly verdicts on one day's clicks give back to a campaign. Both numbers may be negative.
#[derive(Debug, Clone, Copy)]
pub struct DayCredit {
    pub campaign_id: CampaignId,
    pub clicks: i64,
    pub micros: Micros,
}

/// Replaces the day's nightly credits. All credited clicks are earlier than the minute `before`.
///
/// Groups withhold live credits for recent clicks that a nightly credit may cover, until the credit's version changes.
/// So every total with clicks near this day gets a new version, even if its amount is unchanged. That includes the days
/// before, because a group that was restored or stalled reads their verdicts after their last run.
///
/// # Errors
/// `Sql`; `OutOfRange`.
#[clicktally_proto::boxed]
pub async fn set_day_credits(
    database: &Database,
    day: Day,
    credits: &[DayCredit],
    before: Minute,
) -> Result<(), DatabaseError> {
    let mut transaction = database.pool().begin().await?;
    let lock = "SET LOCAL jit = off; LOCK TABLE billing.billed_late_total IN SHARE ROW EXCLUSIVE MODE";
    sqlx::raw_sql(lock).execute(&mut *transaction).await?;
    let column = |value: fn(&DayCredit) -> i64| Vec::from_iter(credits.iter().map(value));
    sqlx::query(
        "WITH credit AS (
            SELECT * FROM unnest($2::bigint[], $3::bigint[], $4::bigint[]) AS credit (campaign_id, clicks, micros), LATERAL (
                SELECT currency FROM catalog.campaign_terms WHERE campaign_id = credit.campaign_id
                ORDER BY revision DESC LIMIT 1) terms),
         changed AS (
            SELECT campaign_id, currency, coalesce(clicks, 0) AS clicks, coalesce(micros, 0) AS micros,
                coalesce(credited_clicks, 0) AS previous_clicks, coalesce(credited_micros, 0) AS previous_micros
            FROM credit FULL JOIN (SELECT * FROM billing.billed_late_day WHERE day = $1) noted USING (campaign_id, currency)
            WHERE (coalesce(clicks, 0), coalesce(micros, 0)) <> (coalesce(credited_clicks, 0), coalesce(credited_micros, 0))),
         replaced AS (
            INSERT INTO billing.billed_late_day SELECT $1, campaign_id, currency, 0, clicks, micros FROM changed
            ON CONFLICT (day, campaign_id, currency)
            DO UPDATE SET credited_clicks = excluded.credited_clicks, credited_micros = excluded.credited_micros),
         held_back AS (
            SELECT campaign_id, currency FROM billing.billed_late_total
            WHERE credited_before BETWEEN $6 AND $7)
         INSERT INTO billing.billed_late_total AS total
            SELECT campaign_id, currency, 0,
                (SELECT greatest(max(version) + 1, (extract(epoch FROM now()) * 1000000)::bigint) FROM billing.billed_late_total),
                coalesce(clicks - previous_clicks, 0), coalesce(micros::numeric - previous_micros, 0),
                CASE WHEN clicks IS NOT NULL THEN $5 END
            FROM changed FULL JOIN held_back USING (campaign_id, currency)
         ON CONFLICT (campaign_id, currency) DO UPDATE SET version = excluded.version,
            credited_clicks = total.credited_clicks + excluded.credited_clicks,
            credited_micros = total.credited_micros + excluded.credited_micros,
            credited_before = greatest(total.credited_before, excluded.credited_before)",
    )
    .bind(day.date())
    .bind(column(|credit| credit.campaign_id.cast_signed()))
    .bind(column(|credit| credit.clicks))
    .bind(column(|credit| credit.micros))
    .bind(to_timestamp(before.start_ms())?)
    .bind(to_timestamp(day.start_ms().saturating_sub(CREDIT_MS_MAX))?)
    .bind(to_timestamp(day.end_ms() + CREDIT_MS_MAX)?)
    .execute(&mut *transaction)
    .await?;
    Ok(transaction.commit().await?)
}

/// The nightly credits summed over all days, for each campaign that ever had one. Amounts saturate.
///
/// # Errors
/// `Sql`; `Currency`; `OutOfRange`.
#[clicktally_proto::boxed]
pub async fn nightly_credit_totals(
    database: &Database,
) -> Result<BTreeMap<(CampaignId, Currency), NightlyCredit>, DatabaseError> {
    let totals = "SELECT campaign_id, currency::text, credited_clicks, credited_before, version,
            greatest(-9223372036854775807, least(credited_micros, 9223372036854775807))::bigint AS micros
        FROM billing.billed_late_total WHERE credited_before IS NOT NULL";
    let mut credits = BTreeMap::new();
    for row in sqlx::query(totals).fetch_all(database.pool()).await? {
        let credit = NightlyCredit {
            clicks: row.try_get("credited_clicks")?,
            micros: row.try_get("micros")?,
            before: to_minute(row.try_get("credited_before")?)?,
            version: row.try_get("version")?,
        };
        let campaign_id = row.try_get::<i64, _>("campaign_id")?.cast_unsigned();
        credits.insert((campaign_id, to_currency(row.try_get("currency")?)?), credit);
    }
    Ok(credits)
}
