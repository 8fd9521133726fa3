//! The country, device or ad that explains most of an episode.
//!
//! The expected clicks are split as the clicks of the hour before the episode were. A value must have at least half of
//! the difference. Among those, the one whose share exceeds its usual share most is chosen. So a campaign's only ad
//! does not hide the country from which a spike came.

use clicktally_proto::anomaly::Episode;
use sqlx::PgConnection;

use super::series::Series;
use crate::error::DatabaseError;

const EXPLAIN: &str = "WITH cells AS (
        SELECT minute >= to_timestamp($1::bigint) AS is_inside, country, device_type,
            coalesce(nullif(ad_text, ''), ad_id::text) AS ad, clicks + invalid_clicks AS clicks
        FROM reports.ad_minute WHERE campaign_id BETWEEN $3::bigint AND $4::bigint
            AND minute = ANY(ARRAY(SELECT to_timestamp(generate_series($1::bigint - 3600, $2::bigint - 1, 60))))),
    sums AS (
        SELECT CASE WHEN country IS NOT NULL THEN 'country' WHEN ad IS NULL THEN 'device_type' ELSE 'ad' END AS dimension,
            coalesce(country, device_type, ad COLLATE \"C\") AS value,
            coalesce(sum(clicks) FILTER (WHERE is_inside), 0)::float8 AS observed,
            coalesce(sum(clicks) FILTER (WHERE NOT is_inside), 0)::float8 AS earlier
        FROM cells GROUP BY GROUPING SETS (country, device_type, ad)),
    usual AS (SELECT *, earlier / greatest(sum(earlier) OVER (PARTITION BY dimension), 1) AS usual_share FROM sums),
    shares AS (SELECT *, least((observed - $5::float8 * usual_share) / nullif($6::float8 - $5::float8, 0), 1) AS share FROM usual)
    SELECT dimension, value, share, usual_share FROM shares WHERE share >= 0.5 AND value <> ''
    ORDER BY share - usual_share DESC, dimension, value LIMIT 1";

#[derive(Debug, Clone, PartialEq)]
pub struct Explanation {
    /// `country`, `device_type` or `ad`.
    pub dimension: String,
    pub value: String,
    /// This value's share of the extra or missing clicks, 0.5 to 1.
    pub share: f64,
    /// This value's share of the clicks in the hour before.
    pub usual_share: f64,
}

/// The counts of a source have no dimensions, so it gets `None`.
pub(super) async fn explain(
    t: &mut PgConnection,
    series: &Series,
    episode: &Episode,
) -> Result<Option<Explanation>, DatabaseError> {
    let (first, last) = match series {
        Series::Source(_) => return Ok(None),
        Series::Cluster => (0, i64::MAX),
        Series::Campaign(_) => series.columns().map(|(id, _)| (id, id))?,
    };
    let found: Option<(String, String, f64, f64)> = sqlx::query_as(EXPLAIN)
        .bind(episode.start_s)
        .bind(episode.start_s + i64::from(episode.span_s))
        .bind(first)
        .bind(last)
        .bind(episode.expected)
        .bind(episode.observed as f64)
        .fetch_optional(t)
        .await?;
    Ok(found.map(|(dimension, value, share, usual_share)| Explanation { dimension, value, share, usual_share }))
}
