//! The clicks of each series. Campaigns and the cluster have valid and invalid clicks by event time, so a verdict
//! changes no count. Sources have accepted clicks by arrival.

use std::collections::BTreeMap;
use std::ops::Range;

use super::series::Series;
use crate::column::from_bigint;
use crate::error::DatabaseError;
use crate::locks::LockSession;

const BOUNDS: &str = "SELECT
    (SELECT extract(epoch FROM least(min(minute), now() - interval '1 minute'))::bigint
        FROM reports.complete_before WHERE group_id < $1::integer HAVING count(*) = $1::integer),
    (SELECT extract(epoch FROM before)::bigint FROM reports.rolled_up WHERE level = 'hour'),
    (SELECT coalesce(extract(epoch FROM max(begins))::bigint + 3600, 0) FROM reports.campaign_hour
        WHERE begins < least((SELECT date_trunc('hour', min(minute), 'UTC') FROM reports.ad_minute),
            (SELECT coalesce(max(before), 'epoch') FROM reports.cold_span)))";

/// The clicks of each series in a range.
macro_rules! sums {
    ($table:literal, $begins:literal) => {
        concat!(
            "SELECT CASE WHEN campaign_id IS NULL THEN 'cluster' ELSE 'campaign' END, coalesce(campaign_id, 0), '',
                coalesce(sum(clicks + invalid_clicks), 0)::bigint
             FROM ", $table, " WHERE ", $begins, " >= to_timestamp($1::bigint) AND ", $begins, " < to_timestamp($2::bigint)
             GROUP BY ROLLUP (campaign_id)
             UNION ALL
             SELECT 'source', 0, source, sum(accepted)::bigint
             FROM reports.source_minute WHERE minute >= to_timestamp($1::bigint) AND minute < to_timestamp($2::bigint)
             GROUP BY source"
        )
    };
}

const HOURS: &str =
    "SELECT scope, campaign_id, source, array_agg(hour_s ORDER BY hour_s), array_agg(clicks ORDER BY hour_s)
    FROM (
        SELECT 'campaign' AS scope, campaign_id, '' AS source, extract(epoch FROM begins)::bigint AS hour_s,
            clicks + invalid_clicks AS clicks
        FROM reports.campaign_hour WHERE campaign_id = ANY($3::bigint[])
            AND begins = ANY(ARRAY(SELECT to_timestamp(generate_series($1::bigint, $2::bigint - 1, 3600))))
        UNION ALL
        SELECT 'source', 0, source, extract(epoch FROM minute)::bigint / 3600 * 3600, sum(accepted)::bigint
        FROM reports.source_minute WHERE cardinality($4::text[]) > 0 AND source = ANY($4::text[])
            AND minute >= to_timestamp($1::bigint) AND minute < to_timestamp($2::bigint)
        GROUP BY 3, 4
        UNION ALL
        SELECT 'cluster', 0, '', extract(epoch FROM begins)::bigint, sum(clicks + invalid_clicks)::bigint
        FROM reports.campaign_hour WHERE $5::boolean
            AND begins >= to_timestamp($1::bigint) AND begins < to_timestamp($2::bigint)
        GROUP BY begins) AS hours
    WHERE clicks > 0 GROUP BY 1, 2, 3";

/// A series, and its hours with their clicks.
type HoursRow = (String, i64, String, Vec<i64>, Vec<i64>);

/// The clicks of the series that have some.
pub type Counts = BTreeMap<Series, u64>;

/// Before these times a missing row is a zero.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Complete {
    pub minutes_before_s: i64,
    pub hours_before_s: i64,
    /// Earlier minutes have left PostgreSQL.
    pub minutes_since_s: i64,
}

/// `None` until each of the cluster's `groups` has written its final windows once.
///
/// # Errors
/// `Sql`.
#[clicktally_proto::boxed]
pub async fn complete(session: &mut LockSession, groups: usize) -> Result<Option<Complete>, DatabaseError> {
    let bounds = sqlx::query_as(BOUNDS).bind(i32::try_from(groups).unwrap_or(i32::MAX));
    let (minutes, hours, minutes_since_s): (Option<i64>, Option<i64>, i64) =
        bounds.fetch_one(session.connection()).await?;
    Ok(minutes.zip(hours).map(|(minutes_before_s, hours_before_s)| Complete {
        minutes_before_s,
        hours_before_s,
        minutes_since_s,
    }))
}

/// # Errors
/// `Sql`; `OutOfRange`.
#[clicktally_proto::boxed]
pub async fn counts_of_minutes(session: &mut LockSession, span_s: Range<i64>) -> Result<Counts, DatabaseError> {
    counts(session, sums!("reports.ad_minute", "minute"), span_s).await
}

/// # Errors
/// `Sql`; `OutOfRange`.
#[clicktally_proto::boxed]
pub async fn counts_of_hours(session: &mut LockSession, span_s: Range<i64>) -> Result<Counts, DatabaseError> {
    counts(session, sums!("reports.campaign_hour", "begins"), span_s).await
}

async fn counts(session: &mut LockSession, sql: &'static str, span_s: Range<i64>) -> Result<Counts, DatabaseError> {
    let rows: Vec<(String, i64, String, i64)> =
        sqlx::query_as(sql).bind(span_s.start).bind(span_s.end).fetch_all(session.connection()).await?;
    let mut counts = Counts::new();
    for (scope, campaign_id, source, clicks) in rows.into_iter().filter(|row| row.3 > 0) {
        counts.insert(Series::of(&scope, campaign_id, source)?, from_bigint(clicks, "clicks")?);
    }
    Ok(counts)
}

/// The begin and the clicks of each hour that has clicks, ascending. `span_s` consists of whole hours.
///
/// # Errors
/// `Sql`; `OutOfRange`.
#[clicktally_proto::boxed]
pub async fn history(
    session: &mut LockSession,
    all: &[Series],
    span_s: Range<i64>,
) -> Result<BTreeMap<Series, Vec<(i64, u64)>>, DatabaseError> {
    let (mut campaigns, mut sources) = (Vec::new(), Vec::new());
    for series in all {
        match series {
            Series::Campaign(_) => campaigns.push(series.columns()?.0),
            Series::Source(source) => sources.push(source.as_str()),
            Series::Cluster => {}
        }
    }
    let query = sqlx::query_as(HOURS).bind(span_s.start).bind(span_s.end).bind(campaigns).bind(sources);
    let rows: Vec<HoursRow> = query.bind(all.contains(&Series::Cluster)).fetch_all(session.connection()).await?;
    let mut history = BTreeMap::new();
    for (scope, campaign_id, source, hours, clicks) in rows {
        let hours = hours.into_iter().zip(clicks.into_iter().map(i64::unsigned_abs));
        history.insert(Series::of(&scope, campaign_id, source)?, hours.collect());
    }
    Ok(history)
}
