//! `reports.fraud_rate`: how many clicks were judged and marked, by source, campaign, publisher and reason.
//!
//! Promises: a write replaces what it wrote before, so it may be repeated. A reader counts each click once: a day
//! comes from the nightly run if that has reviewed it, and otherwise from the scorers.

use std::collections::BTreeMap;
use std::ops::Range;

use clicktally_fraud_marks::reason::Reason;
use clicktally_fraud_marks::tally::{Dimension, Tally};
use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::verdict::VerdictTier;

use crate::column::{from_bigint, to_bigint, to_text, to_timestamp};
use crate::connection::Database;
use crate::day::Day;
use crate::error::DatabaseError;
use crate::reports::kept;

/// Maximum length of a name, in characters. A name is part of the key, an index entry holds at most 2,704 bytes, and a
/// character takes up to four bytes.
const NAME_CHARS_MAX: usize = 256;

/// Replaces the rows of each minute and slice that `tallies` has.
///
/// # Errors
/// `Sql`; `OutOfRange`.
#[clicktally_proto::boxed]
pub async fn write_minute_rates(database: &Database, tallies: &[Tally]) -> Result<(), DatabaseError> {
    let mut parts: BTreeMap<(UnixMillis, u16), Vec<&Tally>> = BTreeMap::new();
    for tally in tallies {
        parts.entry((tally.minute_ms, tally.slice)).or_default().push(tally);
    }
    replace(database, VerdictTier::Scoring, parts).await
}

/// Replaces the rates of a day with the sums of `tallies` over all minutes and slices. Readers then ignore the scorers'
/// rows of the day, so `tallies` must count every click of the day, with the marks of all tiers.
///
/// # Errors
/// `Sql`; `OutOfRange`.
#[clicktally_proto::boxed]
pub async fn write_day_rates(database: &Database, day: Day, tallies: &[Tally]) -> Result<(), DatabaseError> {
    let parts = BTreeMap::from([((day.start_ms(), 0), tallies.iter().collect())]);
    replace(database, VerdictTier::Nightly, parts).await
}

/// Writes only the rows that differ from the stored ones.
const REPLACE: &str = "WITH differing AS (
        SELECT dimension, name, reason, enforced, new.clicks, stored.place
        FROM (SELECT dimension, name, reason, enforced, sum(clicks)::bigint AS clicks
            FROM unnest($4::text[], $5::text[], $6::text[], $7::boolean[], $8::bigint[])
                AS tally (dimension, name, reason, enforced, clicks)
            GROUP BY 1, 2, 3, 4) new
        FULL JOIN (SELECT ctid AS place, * FROM reports.fraud_rate
            WHERE tier = $1 AND dimension IN ('source', 'campaign', 'publisher') AND begins = $2 AND slice = $3) stored
            USING (dimension, name, reason, enforced)
        WHERE new.clicks IS DISTINCT FROM stored.clicks),
    deleted AS (DELETE FROM reports.fraud_rate WHERE ctid = ANY (ARRAY(SELECT place FROM differing WHERE clicks IS NULL)))
    INSERT INTO reports.fraud_rate
    SELECT $1, dimension, $2, $3, name, reason, enforced, clicks FROM differing WHERE clicks IS NOT NULL
    ON CONFLICT ON CONSTRAINT fraud_rate_pkey DO UPDATE SET clicks = excluded.clicks";

async fn replace(
    database: &Database,
    tier: VerdictTier,
    parts: BTreeMap<(UnixMillis, u16), Vec<&Tally>>,
) -> Result<(), DatabaseError> {
    for ((begins_ms, slice), tallies) in parts {
        let (tier, begins, slice) = (tier.as_str(), to_timestamp(begins_ms)?, i32::from(slice));
        let mut transaction = database.pool().begin().await?;
        // Take a lock, because a scorer and its successor may write at once. The second writer must see the first
        // writer's rows to replace them.
        let lock =
            "SELECT pg_advisory_xact_lock(hashtext($1) # $3, (extract(epoch FROM $2::timestamptz) / 60)::integer)";
        sqlx::query(lock).bind(tier).bind(begins).bind(slice).execute(&mut *transaction).await?;
        let name = |row: &&Tally| to_text(&row.name).chars().take(NAME_CHARS_MAX).collect();
        sqlx::query(REPLACE)
            .bind(tier)
            .bind(begins)
            .bind(slice)
            .bind(tallies.iter().map(|row| row.dimension.as_str()).collect::<Vec<&str>>())
            .bind(tallies.iter().map(name).collect::<Vec<String>>())
            .bind(tallies.iter().map(|row| row.reason.map_or("", Reason::as_str)).collect::<Vec<&str>>())
            .bind(tallies.iter().map(|row| row.enforced && row.reason.is_some()).collect::<Vec<bool>>())
            .bind(tallies.iter().map(|row| to_bigint(row.clicks, "clicks")).collect::<Result<Vec<i64>, _>>()?)
            .execute(&mut *transaction)
            .await?;
        transaction.commit().await?;
    }
    Ok(())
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

    /// The stored dimension from which these rates are summed. Reasons use the rows by source, because every click has
    /// a source.
    fn stored(self) -> Dimension {
        match self {
            RateDimension::Source | RateDimension::Reason => Dimension::Source,
            RateDimension::Campaign => Dimension::Campaign,
            RateDimension::Publisher => Dimension::Publisher,
        }
    }
}

/// The clicks that have one value of a dimension.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Rate {
    /// The dimension's value. A campaign appears under the id that its user writes.
    pub value: String,
    pub clicks: u64,
    /// Number of these clicks that have a fraud mark.
    pub marked_clicks: u64,
    /// Number of marked clicks that are excluded from the bill.
    pub enforced_clicks: u64,
}

/// Returns the total of all clicks that have the dimension, and the `rows_max` values with the most marked clicks.
/// `span_ms` must consist of whole days.
///
/// # Errors
/// `Expired`; `Sql`; `OutOfRange`.
#[clicktally_proto::boxed]
pub async fn fraud_rates(
    database: &Database,
    span_ms: Range<UnixMillis>,
    by: RateDimension,
    rows_max: u32,
) -> Result<(Rate, Vec<Rate>), DatabaseError> {
    let since = kept(database).await?.sums_since;
    if span_ms.start < since.start_ms() {
        return Err(DatabaseError::Expired { what: "rates of fraud", since });
    }
    let rows: Vec<(Option<String>, i64, i64, i64)> = sqlx::query_as(
        "WITH days AS (
            SELECT day, CASE WHEN EXISTS (SELECT FROM reports.fraud_rate
                    WHERE tier = 'nightly' AND dimension = 'source' AND begins = day)
                THEN 'nightly' ELSE 'scoring' END AS tier
            FROM generate_series($1::timestamptz, $2::timestamptz - interval '24 hours', interval '24 hours') AS day),
         sums AS (
            SELECT value, coalesce(sum(clicks), 0)::bigint AS clicks,
                coalesce(sum(clicks) FILTER (WHERE reason <> ''), 0)::bigint AS marked,
                coalesce(sum(clicks) FILTER (WHERE enforced), 0)::bigint AS enforced
            FROM days, LATERAL (
                SELECT CASE WHEN $3 = 'reason' THEN reason ELSE name END AS value, reason, enforced, clicks
                FROM reports.fraud_rate WHERE tier = days.tier AND dimension = $4
                    AND begins >= day AND begins < day + interval '24 hours' OFFSET 0) AS rate
            GROUP BY ROLLUP (value) ORDER BY value IS NOT NULL, 3 DESC, 2 DESC, value LIMIT $5::bigint + 1)
         SELECT coalesce(CASE WHEN $3 = 'campaign' AND value ~ '^[0-9]{1,19}$' THEN
                CASE WHEN value::numeric <= 9223372036854775807 THEN catalog.written(value::bigint) END END
                COLLATE \"C\", value), clicks, marked, enforced
         FROM sums ORDER BY value IS NOT NULL, marked DESC, clicks DESC, value",
    )
    .bind(to_timestamp(span_ms.start)?)
    .bind(to_timestamp(span_ms.end)?)
    .bind(by.as_str())
    .bind(by.stored().as_str())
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
