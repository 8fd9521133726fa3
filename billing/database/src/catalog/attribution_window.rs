//! `catalog.attribution_window`: for how many days before its conversions an advertiser's clicks earn credit.

use clicktally_proto::identity::cluster_id::ClusterId;
use clicktally_proto::identity::ids::AdvertiserId;

use crate::audit::cluster::claim;
use crate::column::to_bigint;
use crate::connection::Database;
use crate::error::DatabaseError;

/// The advertiser's attribution window in days. `None` if it has not chosen one.
///
/// # Errors
/// `Sql`; `OutOfRange`.
#[clicktally_proto::boxed]
pub async fn attribution_window(database: &Database, advertiser: AdvertiserId) -> Result<Option<u32>, DatabaseError> {
    let days: Option<i32> = sqlx::query_scalar("SELECT days FROM catalog.attribution_window WHERE advertiser_id = $1")
        .bind(to_bigint(advertiser, "advertiser id")?)
        .fetch_optional(database.pool())
        .await?;
    Ok(days.map(i32::unsigned_abs))
}

/// # Errors
/// `ForeignDatabase`; `Unnamed`; `Sql`; `OutOfRange`.
#[clicktally_proto::boxed]
pub async fn set_attribution_window(
    database: &Database,
    cluster: Option<ClusterId>,
    advertiser: AdvertiserId,
    days: u32,
) -> Result<(), DatabaseError> {
    let mut transaction = database.pool().begin().await?;
    claim(&mut transaction, cluster).await?;
    sqlx::query(
        "INSERT INTO catalog.attribution_window (advertiser_id, days) VALUES ($1, $2)
         ON CONFLICT (advertiser_id) DO UPDATE SET days = excluded.days",
    )
    .bind(to_bigint(advertiser, "advertiser id")?)
    .bind(i64::from(days))
    .execute(&mut *transaction)
    .await?;
    Ok(transaction.commit().await?)
}
