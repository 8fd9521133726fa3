//! `audit.scorer` and `audit.scored_slice`: which scorer works, and how far each slice is judged.
//!
//! Ages are measured by the clock of PostgreSQL alone.

use chrono::{DateTime, Utc};
use clicktally_fraud_marks::tally::OTHER_NAME;
use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::identity::ids::NodeId;

use crate::column::{from_bigint, from_timestamp, to_bigint, to_timestamp};
use crate::connection::Database;
use crate::error::DatabaseError;

/// The scoring lease, in seconds. If a scorer is silent for longer, another node takes over.
pub const LEASE_S: u16 = 10;

/// Takes or renews the lease of scoring. Returns false, and writes nothing, if the node is to stand by.
///
/// If two nodes take the lease at once, the node with the higher id yields at its next call.
///
/// # Errors
/// `Sql`; `OutOfRange`.
#[clicktally_proto::boxed]
pub async fn claim_scoring(database: &Database, node: NodeId) -> Result<bool, DatabaseError> {
    let sql = "INSERT INTO audit.scorer SELECT $1::bigint, now()
        WHERE $1 = (SELECT coalesce(min(node), $1) FROM audit.scorer
            WHERE seen_at > now() - $2::integer * interval '1 second')
        ON CONFLICT (node) DO UPDATE SET seen_at = now()";
    let claim = sqlx::query(sql).bind(to_bigint(node, "node id")?).bind(i32::from(LEASE_S));
    Ok(claim.execute(database.pool()).await?.rows_affected() == 1)
}

/// The event time up to which all of these slices are judged, except those that never had a scorer.
///
/// # Errors
/// `Sql`; `OutOfRange`.
#[clicktally_proto::boxed]
pub async fn settled_ms(database: &Database, slices: &[u16]) -> Result<Option<UnixMillis>, DatabaseError> {
    let sql = "SELECT min(settled_at) FROM audit.scored_slice WHERE slice = ANY($1)";
    let settled: Option<DateTime<Utc>> =
        sqlx::query_scalar(sql).bind(integers(slices)).fetch_one(database.pool()).await?;
    settled.map(from_timestamp).transpose()
}

/// Records the progress of these slices. Call it only after the verdicts and rates of all clicks before `settled_ms`
/// are written. `slices` must be in ascending order.
///
/// # Errors
/// `Sql`; `OutOfRange`.
#[clicktally_proto::boxed]
pub async fn report_slices(
    database: &Database,
    node: NodeId,
    slices: &[u16],
    settled_ms: UnixMillis,
    lag_ms: u64,
) -> Result<(), DatabaseError> {
    sqlx::query(
        "INSERT INTO audit.scored_slice SELECT unnest($1::integer[]), $2::bigint, $3::timestamptz, $4::bigint, now()
         ON CONFLICT (slice) DO UPDATE SET node = $2, settled_at = $3, lag_ms = $4, reported_at = now()",
    )
    .bind(integers(slices))
    .bind(to_bigint(node, "node id")?)
    .bind(to_timestamp(settled_ms)?)
    .bind(to_bigint(lag_ms, "lag")?)
    .execute(database.pool())
    .await?;
    Ok(())
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ScoringHealth {
    /// The number of slices whose last report came from a scorer that still holds its lease.
    pub scored_slices: u64,
    /// Lag of the slice that is furthest behind, including the time since its report.
    pub lag_ms: u64,
}

/// # Errors
/// `Sql`; `OutOfRange`.
#[clicktally_proto::boxed]
pub async fn scoring_health(database: &Database) -> Result<ScoringHealth, DatabaseError> {
    let sql = "SELECT count(*) FILTER (WHERE seen_at > now() - $1::integer * interval '1 second'),
            greatest(max(lag_ms + extract(epoch FROM now() - reported_at) * 1000), 0)::bigint
        FROM audit.scored_slice LEFT JOIN audit.scorer USING (node)";
    let (slices, lag_ms): (i64, i64) = sqlx::query_as(sql).bind(i32::from(LEASE_S)).fetch_one(database.pool()).await?;
    Ok(ScoringHealth { scored_slices: from_bigint(slices, "slices")?, lag_ms: from_bigint(lag_ms, "lag")? })
}

/// The marked clicks and all clicks of the `sources_max` busiest sources, in the minutes that began in the last
/// `minutes`. The remaining sources are summed up under [`OTHER_NAME`].
///
/// # Errors
/// `Sql`.
#[clicktally_proto::boxed]
pub async fn recent_source_rates(
    database: &Database,
    sources_max: i32,
    minutes: i32,
) -> Result<Vec<(String, i64, i64)>, DatabaseError> {
    let sql = "SELECT CASE WHEN place <= $1::integer THEN name ELSE $3::text END,
            coalesce(sum(marked), 0)::bigint, sum(clicks)::bigint
        FROM (SELECT name, sum(clicks) FILTER (WHERE reason <> '') AS marked, sum(clicks) AS clicks,
                row_number() OVER (ORDER BY sum(clicks) DESC, name) AS place
            FROM reports.fraud_rate
            WHERE tier = 'scoring' AND dimension = 'source' AND begins > now() - $2::integer * interval '1 minute'
            GROUP BY name) AS sources
        GROUP BY 1";
    Ok(sqlx::query_as(sql).bind(sources_max).bind(minutes).bind(OTHER_NAME).fetch_all(database.pool()).await?)
}

fn integers(slices: &[u16]) -> Vec<i32> {
    slices.iter().copied().map(i32::from).collect()
}
