//! `reports.fraud_rate`: how many clicks were judged and marked, by source, campaign, publisher and reason.
//!
//! Promises: a write replaces what it wrote before, so it may be repeated. A reader counts each click once: a day
//! comes from the nightly run if that has reviewed it, and otherwise from the scorers.

use std::ops::Range;

use clicktally_proto::event_time::{Minute, UnixMillis};
use clicktally_proto::identity::ids::CampaignId;
use clicktally_proto::verdict::VerdictTier;

use crate::column::{from_bigint, to_bigint, to_text, to_timestamp};
use crate::connection::Database;
use crate::day::Day;
use crate::error::DatabaseError;

/// So many rows are sent at once.
const ROWS_PER_QUERY: usize = 10_000;
/// Texts are part of the key, and an index takes entries of 2,704 bytes at most. A character has up to four.
const TEXT_CHARS_MAX: usize = 200;

/// Each click is in exactly one row. Rows that differ only in `clicks` are added up.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RateRow {
    pub source: String,
    pub campaign_id: CampaignId,
    /// Empty if the clicks name none.
    pub publisher: String,
    /// Empty for the clicks without a mark.
    pub reason: String,
    /// The mark takes its clicks off the bill.
    pub is_enforced: bool,
    pub clicks: u64,
}

/// Replaces what scorers have counted of one slice of the subjects in one minute.
///
/// # Errors
/// `Sql`; `OutOfRange`.
pub async fn write_minute_rates(
    database: &Database,
    minute: Minute,
    slice: u16,
    rows: &[RateRow],
) -> Result<(), DatabaseError> {
    replace(database, VerdictTier::Scoring, minute.start_ms(), slice, rows).await
}

/// Replaces the rates of a day. Readers then ignore its minutes, so `rows` must count every click of the day, with the
/// marks of all tiers.
///
/// # Errors
/// `Sql`; `OutOfRange`.
pub async fn write_day_rates(database: &Database, day: Day, rows: &[RateRow]) -> Result<(), DatabaseError> {
    replace(database, VerdictTier::Nightly, day.start_ms(), 0, rows).await
}

async fn replace(
    database: &Database,
    tier: VerdictTier,
    begins_ms: UnixMillis,
    slice: u16,
    rows: &[RateRow],
) -> Result<(), DatabaseError> {
    let (tier, begins, slice) = (tier.as_str(), to_timestamp(begins_ms)?, i32::from(slice));
    let mut transaction = database.pool().begin().await?;
    // A scorer and its successor may write at once. The second must see the rows of the first to replace them.
    for statement in [
        "SELECT pg_advisory_xact_lock(hashtext($1) # $3, (extract(epoch FROM $2::timestamptz) / 60)::integer)",
        "DELETE FROM reports.fraud_rate WHERE tier = $1 AND begins = $2 AND slice = $3",
    ] {
        sqlx::query(statement).bind(tier).bind(begins).bind(slice).execute(&mut *transaction).await?;
    }
    // A click with an id beyond `bigint` is quarantined. It must not hold up the rows of the others.
    let rows: Vec<&RateRow> = rows.iter().filter(|row| i64::try_from(row.campaign_id).is_ok()).collect();
    for some in rows.chunks(ROWS_PER_QUERY) {
        let texts = |of: fn(&RateRow) -> &str| -> Vec<String> {
            some.iter().map(|row| to_text(of(row)).chars().take(TEXT_CHARS_MAX).collect()).collect()
        };
        let (sources, publishers) = (texts(|row| &row.source), texts(|row| &row.publisher));
        let reasons = texts(|row| &row.reason);
        let campaigns: Vec<i64> = some.iter().map(|row| row.campaign_id.cast_signed()).collect();
        let enforced: Vec<bool> = some.iter().map(|row| row.is_enforced && !row.reason.is_empty()).collect();
        let clicks = some.iter().map(|row| to_bigint(row.clicks, "clicks")).collect::<Result<Vec<i64>, _>>()?;
        sqlx::query(
            "INSERT INTO reports.fraud_rate AS known
             SELECT $1, $2, $3, source, campaign_id, publisher, reason, enforced, sum(clicks)
             FROM unnest($4::text[], $5::bigint[], $6::text[], $7::text[], $8::boolean[], $9::bigint[])
                AS new (source, campaign_id, publisher, reason, enforced, clicks)
             GROUP BY source, campaign_id, publisher, reason, enforced
             ON CONFLICT ON CONSTRAINT fraud_rate_pkey DO UPDATE SET clicks = known.clicks + excluded.clicks",
        )
        .bind(tier)
        .bind(begins)
        .bind(slice)
        .bind(sources)
        .bind(campaigns)
        .bind(publishers)
        .bind(reasons)
        .bind(enforced)
        .bind(clicks)
        .execute(&mut *transaction)
        .await?;
    }
    Ok(transaction.commit().await?)
}

/// What the clicks are split by.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RateDimension {
    Source,
    Campaign,
    Publisher,
    Reason,
}

impl RateDimension {
    pub const ALL: [RateDimension; 4] =
        [RateDimension::Source, RateDimension::Campaign, RateDimension::Publisher, RateDimension::Reason];

    pub fn as_str(self) -> &'static str {
        match self {
            RateDimension::Source => "source",
            RateDimension::Campaign => "campaign",
            RateDimension::Publisher => "publisher",
            RateDimension::Reason => "reason",
        }
    }
}

/// The clicks that have one value of a dimension.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Rate {
    /// A campaign is written as its user writes it.
    pub value: String,
    pub clicks: u64,
    /// Those of them that have a mark.
    pub marked_clicks: u64,
    /// Those of the marked ones that are off the bill.
    pub enforced_clicks: u64,
}

/// The sum of all clicks, and the `rows_max` values with the most marked clicks. `span_ms` consists of whole days.
///
/// # Errors
/// `Sql`; `OutOfRange`.
pub async fn fraud_rates(
    database: &Database,
    span_ms: Range<UnixMillis>,
    by: RateDimension,
    campaign: Option<CampaignId>,
    rows_max: u32,
) -> Result<(Rate, Vec<Rate>), DatabaseError> {
    let rows: Vec<(Option<String>, i64, i64, i64)> = sqlx::query_as(
        "WITH days AS (
            SELECT day, CASE WHEN EXISTS (SELECT FROM reports.fraud_rate WHERE tier = 'nightly' AND begins = day)
                THEN 'nightly' ELSE 'scoring' END AS tier
            FROM generate_series($1::timestamptz, $2::timestamptz - interval '24 hours', interval '24 hours') AS day),
         sums AS (
            SELECT value, coalesce(sum(clicks), 0)::bigint AS clicks,
                coalesce(sum(clicks) FILTER (WHERE reason <> ''), 0)::bigint AS marked,
                coalesce(sum(clicks) FILTER (WHERE enforced), 0)::bigint AS enforced
            FROM days JOIN reports.fraud_rate rate
                    ON rate.tier = days.tier AND begins >= day AND begins < day + interval '24 hours',
                LATERAL (SELECT CASE $3::text WHEN 'source' THEN source WHEN 'campaign' THEN campaign_id::text
                    WHEN 'publisher' THEN publisher ELSE reason END AS value) AS chosen
            WHERE $4::bigint IS NULL OR campaign_id = $4
            GROUP BY ROLLUP (value) ORDER BY value IS NOT NULL, 3 DESC, 2 DESC, value LIMIT $5::bigint + 1)
         SELECT CASE WHEN $3 = 'campaign' AND value IS NOT NULL THEN catalog.written(value::bigint) COLLATE \"C\"
            ELSE value END, clicks, marked, enforced
         FROM sums ORDER BY value IS NOT NULL, marked DESC, clicks DESC, value",
    )
    .bind(to_timestamp(span_ms.start)?)
    .bind(to_timestamp(span_ms.end)?)
    .bind(by.as_str())
    .bind(campaign.map(|id| to_bigint(id, "campaign id")).transpose()?)
    .bind(i64::from(rows_max))
    .fetch_all(database.pool())
    .await?;
    let mut rates = rows.into_iter().map(|(value, clicks, marked, enforced)| -> Result<Rate, DatabaseError> {
        Ok(Rate {
            value: value.unwrap_or_default(),
            clicks: from_bigint(clicks, "clicks")?,
            marked_clicks: from_bigint(marked, "clicks")?,
            enforced_clicks: from_bigint(enforced, "clicks")?,
        })
    });
    let total = rates.next().transpose()?.unwrap_or_default();
    Ok((total, rates.collect::<Result<_, _>>()?))
}
