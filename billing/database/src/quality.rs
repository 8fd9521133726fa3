//! `reports.source_minute` and `reports.source_quality`: what each source has sent, and what was wrong with it.
//!
//! Promises: a batch is added whole and once, if its node repeats it until it succeeds.

use std::ops::Range;

use chrono::{DateTime, Utc};
use clicktally_proto::event_time::{DAY_MS, UnixMillis};
use clicktally_proto::identity::ids::{ClickId, NodeId};

use crate::column::{from_bigint, from_timestamp, to_bigint, to_text, to_timestamp};
use crate::connection::Database;
use crate::error::DatabaseError;

/// The measure of all clicks, accepted or refused.
pub const RECEIVED: &str = "received";
/// The measure of the stored clicks.
pub const ACCEPTED: &str = "accepted";
/// Retention of the counts by minute. The counts by day expire with the reports' details.
pub const MINUTES_KEPT_DAYS: u16 = 35;

/// The clicks of one source in a minute or a day that have one measure and cause.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QualityCount {
    pub begins_ms: UnixMillis,
    pub source: String,
    pub measure: String,
    pub cause: String,
    pub clicks: u64,
}

/// A click that was new to its node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SampledClick {
    pub minute_ms: UnixMillis,
    pub source: String,
    pub id: ClickId,
    /// Sampling level, at most 32: the sample holds the ids that end in this many zero bits.
    pub level: u8,
}

/// The requests of one tracker, link or pixel that have one fault: a row of `reports.link_doubt`, or a sum of rows.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct LinkDoubt {
    pub kind: String,
    pub name: String,
    pub cause: String,
    pub parameter: String,
    pub requests: u64,
    pub last_ms: UnixMillis,
    pub example: String,
}

/// What a node has counted since its previous batch.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct QualityBatch {
    /// Each begins at a whole minute.
    pub counts: Vec<QualityCount>,
    pub sample: Vec<SampledClick>,
    pub doubts: Vec<LinkDoubt>,
}

/// One statement, so that a frozen node holds no lock. All nodes lock rows in the same order.
///
/// Two samples share one id in 2^level, by the higher of their levels. So a shared id represents that many duplicates.
/// The full join rules out a nested loop, which the planner might choose because it expects short arrays.
///
/// Anybody can invent parameters, so a link gets rows for 20 unknown ones a day, and a few more if nodes write together.
const ADD: &str = "WITH fresh AS (
        INSERT INTO audit.quality_batch AS known VALUES ($1, $2)
        ON CONFLICT (node) DO UPDATE SET batch = excluded.batch WHERE known.batch <> excluded.batch RETURNING node),
     sample AS (
        SELECT DISTINCT ON (click_id) sampled.*
        FROM fresh, unnest($8::timestamptz[], $9::text[], $10::bigint[], $11::integer[])
            AS sampled (minute, source, click_id, level)),
     seen AS (
        INSERT INTO audit.sampled_click AS known SELECT click_id, level FROM sample ORDER BY click_id
        ON CONFLICT (click_id) DO UPDATE SET copies = known.copies + 1 RETURNING click_id, level, copies),
     counts AS (
        SELECT counted.* FROM fresh, unnest($3::timestamptz[], $4::text[], $5::text[], $6::text[], $7::bigint[])
            AS counted (minute, source, measure, cause, clicks)
        UNION ALL
        SELECT minute, source, 'duplicates', 'sent_again', 1::bigint << greatest(sample.level, seen.level)
        FROM seen FULL JOIN sample USING (click_id) WHERE coalesce(copies, 0) > 1),
     sent AS (
        SELECT (last_seen AT TIME ZONE 'UTC')::date AS day, sent.*
        FROM fresh, unnest($12::text[], $13::text[], $14::text[], $15::text[], $16::bigint[], $17::timestamptz[], $18::text[])
            AS sent (kind, name, cause, parameter, requests, last_seen, example)),
     doubts AS (
        INSERT INTO reports.link_doubt AS known
        SELECT day, kind, name, cause, parameter, requests, last_seen, example
        FROM (SELECT *, row_number() OVER (PARTITION BY day, kind, name, cause ORDER BY requests DESC) AS place FROM sent) new,
            LATERAL (SELECT count(*) AS rows, bool_or(parameter = new.parameter) AS is_known FROM reports.link_doubt
                WHERE (day, kind, name, cause) = (new.day, new.kind, new.name, new.cause)) stored
        WHERE is_known OR rows + place <= 20 ORDER BY 1, 2, 3, 4, 5
        ON CONFLICT ON CONSTRAINT link_doubt_pkey DO UPDATE SET requests = known.requests + excluded.requests,
            last_seen = greatest(known.last_seen, excluded.last_seen), example = excluded.example),
     totals AS (
        INSERT INTO reports.source_minute AS known
        SELECT minute, source, coalesce(sum(clicks) FILTER (WHERE measure = 'received'), 0),
            coalesce(sum(clicks) FILTER (WHERE measure = 'accepted'), 0)
        FROM counts GROUP BY 1, 2 ORDER BY 1, 2
        ON CONFLICT (minute, source) DO UPDATE
        SET received = known.received + excluded.received, accepted = known.accepted + excluded.accepted)
     INSERT INTO reports.source_quality AS known
     SELECT span, date_trunc(span, minute, 'UTC'), source, measure, cause, sum(clicks)
     FROM counts, unnest(ARRAY['minute', 'day']) AS span GROUP BY 1, 2, 3, 4, 5 ORDER BY 1, 2, 3, 4, 5
     ON CONFLICT ON CONSTRAINT source_quality_pkey DO UPDATE SET clicks = known.clicks + excluded.clicks";

/// Adds the counts, and the duplicates that the sample reveals. `number` differs from that of the node's previous batch.
///
/// # Errors
/// `Sql`; `OutOfRange`.
#[clicktally_proto::boxed]
pub async fn add_quality(
    database: &Database,
    node: NodeId,
    number: u64,
    batch: &QualityBatch,
) -> Result<(), DatabaseError> {
    let QualityBatch { counts, sample, doubts } = batch;
    let of_doubts = |text: fn(&LinkDoubt) -> &str| doubts.iter().map(|row| to_text(text(row))).collect::<Vec<_>>();
    let texts = |text: fn(&QualityCount) -> &str| counts.iter().map(|row| to_text(text(row))).collect::<Vec<_>>();
    let query = sqlx::query(ADD)
        .bind(to_bigint(node, "node")?)
        .bind(to_bigint(number, "batch")?)
        .bind(counts.iter().map(|row| to_timestamp(row.begins_ms)).collect::<Result<Vec<_>, _>>()?)
        .bind(texts(|row| &row.source))
        .bind(texts(|row| &row.measure))
        .bind(texts(|row| &row.cause))
        .bind(counts.iter().map(|row| to_bigint(row.clicks, "clicks")).collect::<Result<Vec<_>, _>>()?)
        .bind(sample.iter().map(|click| to_timestamp(click.minute_ms)).collect::<Result<Vec<_>, _>>()?)
        .bind(sample.iter().map(|click| to_text(&click.source)).collect::<Vec<_>>())
        .bind(sample.iter().map(|click| click.id.0.cast_signed()).collect::<Vec<_>>())
        .bind(sample.iter().map(|click| i32::from(click.level)).collect::<Vec<_>>())
        .bind(of_doubts(|row| &row.kind))
        .bind(of_doubts(|row| &row.name))
        .bind(of_doubts(|row| &row.cause))
        .bind(of_doubts(|row| &row.parameter))
        .bind(doubts.iter().map(|row| to_bigint(row.requests, "requests")).collect::<Result<Vec<_>, _>>()?)
        .bind(doubts.iter().map(|row| to_timestamp(row.last_ms)).collect::<Result<Vec<_>, _>>()?)
        .bind(of_doubts(|row| &row.example));
    query.execute(database.pool()).await?;
    Ok(())
}

/// Deletes old minutes and doubts, and sampled clicks after ten minutes. Any node may call it at any time.
///
/// # Errors
/// `Sql`.
#[clicktally_proto::boxed]
pub async fn expire_quality(database: &Database) -> Result<(), DatabaseError> {
    for statement in [
        "DELETE FROM reports.link_doubt WHERE day < (audit.expiry_time() AT TIME ZONE 'UTC')::date - $1",
        "DELETE FROM reports.source_minute WHERE minute < audit.expiry_time() - $1 * interval '24 hours'",
        "DELETE FROM reports.source_quality WHERE span = 'minute' AND begins < audit.expiry_time() - $1 * interval '24 hours'",
    ] {
        sqlx::query(statement).bind(i32::from(MINUTES_KEPT_DAYS)).execute(database.pool()).await?;
    }
    let sampled = "DELETE FROM audit.sampled_click WHERE ctid = ANY (ARRAY(
        SELECT ctid FROM audit.sampled_click WHERE added_at < now() - interval '10 minutes' FOR UPDATE SKIP LOCKED))";
    sqlx::query(sampled).execute(database.pool()).await?;
    Ok(())
}

/// The most frequent doubts that were seen since the span began, each summed over the UTC days that the span touches.
///
/// # Errors
/// `Sql`; `OutOfRange`.
#[clicktally_proto::boxed]
pub async fn link_doubts(
    database: &Database,
    span_ms: Range<UnixMillis>,
    count_max: u32,
) -> Result<Vec<LinkDoubt>, DatabaseError> {
    type Row = (String, String, String, String, i64, DateTime<Utc>, String);
    let rows: Vec<Row> = sqlx::query_as(
        "SELECT kind, name, cause, parameter, sum(requests)::bigint, max(last_seen), (array_agg(example ORDER BY day DESC))[1]
         FROM reports.link_doubt
         WHERE day >= ($1 AT TIME ZONE 'UTC')::date AND last_seen >= $1 AND day::timestamp < $2 AT TIME ZONE 'UTC'
         GROUP BY 1, 2, 3, 4 ORDER BY cause = 'unknown', 5 DESC, 1, 2, 3, 4 LIMIT $3",
    )
    .bind(to_timestamp(span_ms.start)?)
    .bind(to_timestamp(span_ms.end)?)
    .bind(i64::from(count_max))
    .fetch_all(database.pool())
    .await?;
    let doubt = |(kind, name, cause, parameter, requests, last_seen, example)| {
        let (requests, last_ms) = (from_bigint(requests, "requests")?, from_timestamp(last_seen)?);
        Ok(LinkDoubt { kind, name, cause, parameter, requests, last_ms, example })
    };
    rows.into_iter().map(doubt).collect()
}

/// Whether a span can be read after its minutes have expired.
pub fn is_whole_days(span_ms: &Range<UnixMillis>) -> bool {
    span_ms.start.is_multiple_of(DAY_MS) && span_ms.end.is_multiple_of(DAY_MS)
}

/// The counts of the minutes that begin in `span_ms`, summed by day in UTC, of the `sources_max` busiest sources.
/// They are sorted by source, the busiest first, and then by day.
///
/// # Errors
/// `Sql`; `OutOfRange`.
#[clicktally_proto::boxed]
pub async fn quality_counts(
    database: &Database,
    span_ms: Range<UnixMillis>,
    source: Option<&str>,
    sources_max: u32,
) -> Result<Vec<QualityCount>, DatabaseError> {
    let rows: Vec<(DateTime<Utc>, String, String, String, i64)> = sqlx::query_as(
        "WITH sums AS (
            SELECT date_trunc('day', begins, 'UTC') AS day, source, measure, cause, sum(clicks)::bigint AS clicks
            FROM reports.source_quality
            WHERE span = $1 AND begins >= $2 AND begins < $3 AND ($4::text IS NULL OR source = $4)
            GROUP BY 1, 2, 3, 4),
         busiest AS (
            SELECT source, sum(clicks) AS received FROM sums WHERE measure = 'received'
            GROUP BY source ORDER BY received DESC, source LIMIT $5)
         SELECT day, source, measure, cause, clicks FROM sums JOIN busiest USING (source)
         ORDER BY received DESC, source, day, measure, cause",
    )
    .bind(if is_whole_days(&span_ms) { "day" } else { "minute" })
    .bind(to_timestamp(span_ms.start)?)
    .bind(to_timestamp(span_ms.end)?)
    .bind(source.map(to_text))
    .bind(i64::from(sources_max))
    .fetch_all(database.pool())
    .await?;
    let counts = rows.into_iter().map(|(day, source, measure, cause, clicks)| -> Result<QualityCount, DatabaseError> {
        let (begins_ms, clicks) = (from_timestamp(day)?, from_bigint(clicks, "clicks")?);
        Ok(QualityCount { begins_ms, source, measure, cause, clicks })
    });
    counts.collect()
}
