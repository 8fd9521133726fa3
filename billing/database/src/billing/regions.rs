//! `billing.region` and `billing.region_gap`: which clicks the secondary regions have delivered.

use std::collections::BTreeMap;

use chrono::{DateTime, Utc};
use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::identity::cluster_id::ClusterId;
use clicktally_proto::region::{Gap, RegionProgress};

use crate::audit::cluster::claim;
use crate::column::{from_timestamp, to_timestamp};
use crate::connection::Database;
use crate::error::DatabaseError;

/// For each region by name: the time before which every click that it accepted has arrived.
pub type RegionTimes = BTreeMap<String, UnixMillis>;

/// A region that the primary waits for, or has waited for.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct DeliveringRegion {
    pub name: String,
    /// Every click that it accepted before this time is in the raw topic, except those of `gaps`.
    pub complete_to_ms: UnixMillis,
    /// When it left `[region] secondaries`.
    pub unlisted_at_ms: Option<UnixMillis>,
    pub gaps: Vec<Gap>,
}

/// Records all that the cluster knows. A region that was never listed gets no row.
///
/// # Errors
/// `ForeignDatabase`; `Sql`; `OutOfRange`.
#[clicktally_proto::boxed]
pub async fn note_regions(
    database: &Database,
    cluster: Option<ClusterId>,
    regions: &[RegionProgress],
    now_ms: UnixMillis,
) -> Result<(), DatabaseError> {
    let mut transaction = database.pool().begin().await?;
    claim(&mut transaction, cluster).await?;
    for region in regions {
        // An expected region's time may go back, because the raw topic may be replaced.
        let statement = if region.is_expected {
            "INSERT INTO billing.region (name, complete_to) VALUES ($1, $2)
             ON CONFLICT (name) DO UPDATE SET complete_to = $2, unlisted_at = NULL"
        } else {
            "UPDATE billing.region SET complete_to = $2 WHERE name = $1 AND complete_to < $2"
        };
        let complete_to = to_timestamp(region.complete_to_ms)?;
        sqlx::query(statement).bind(&region.name).bind(complete_to).execute(&mut *transaction).await?;
        for gap in &region.gaps {
            sqlx::query(
                "INSERT INTO billing.region_gap (region, from_time, to_time, noticed_at)
                 SELECT name, $2, $3, $4 FROM billing.region WHERE name = $1 AND NOT EXISTS (
                    SELECT FROM billing.region_gap WHERE region = $1 AND from_time <= $2 AND to_time >= $3)
                 ON CONFLICT DO NOTHING",
            )
            .bind(&region.name)
            .bind(to_timestamp(gap.from_ms)?)
            .bind(to_timestamp(gap.to_ms)?)
            .bind(to_timestamp(gap.noticed_ms)?)
            .execute(&mut *transaction)
            .await?;
        }
    }
    let listed: Vec<&str> = regions.iter().filter(|of| of.is_expected).map(|of| of.name.as_str()).collect();
    sqlx::query("UPDATE billing.region SET unlisted_at = $2 WHERE unlisted_at IS NULL AND name <> ALL ($1)")
        .bind(listed)
        .bind(to_timestamp(now_ms)?)
        .execute(&mut *transaction)
        .await?;
    Ok(transaction.commit().await?)
}

/// The regions that the primary waits for or has waited for, sorted by name. Empty for a cluster that never had a
/// secondary.
///
/// # Errors
/// `Sql`; `OutOfRange`.
#[clicktally_proto::boxed]
pub async fn delivering_regions(database: &Database) -> Result<Vec<DeliveringRegion>, DatabaseError> {
    type Time = DateTime<Utc>;
    // Read the regions' times before the gaps, so that every gap before such a time is seen.
    let rows: Vec<(String, Time, Option<Time>)> =
        sqlx::query_as("SELECT name, complete_to, unlisted_at FROM billing.region ORDER BY name")
            .fetch_all(database.pool())
            .await?;
    let gaps: Vec<(String, Time, Time, Time)> =
        sqlx::query_as("SELECT region, from_time, to_time, noticed_at FROM billing.region_gap")
            .fetch_all(database.pool())
            .await?;
    let mut regions = Vec::new();
    for (name, complete_to, unlisted_at) in rows {
        let mut merged = Vec::new();
        for &(_, from, to, noticed) in gaps.iter().filter(|gap| gap.0 == name) {
            let (from_ms, to_ms) = (from_timestamp(from)?, from_timestamp(to)?);
            Gap { from_ms, to_ms, noticed_ms: from_timestamp(noticed)? }.add_to(&mut merged);
        }
        let (complete_to_ms, unlisted_at_ms) =
            (from_timestamp(complete_to)?, unlisted_at.map(from_timestamp).transpose()?);
        regions.push(DeliveringRegion { name, complete_to_ms, unlisted_at_ms, gaps: merged });
    }
    Ok(regions)
}
