//! `catalog.backdating`: when the cluster accepted first terms that begin in the past. Only reconciliations read it.

use chrono::NaiveDate;
use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::identity::cluster_id::ClusterId;
use clicktally_proto::identity::ids::CampaignId;

use crate::audit::cluster::claim;
use crate::column::{to_bigint, to_timestamp};
use crate::connection::Database;
use crate::day::Day;
use crate::error::DatabaseError;

/// Records that a campaign is about to get first terms from `effective_from_ms` on. The inner error is the newest final
/// day with clicks, if the terms would cover any part of it. A stray verdict can make a day final that has none.
///
/// # Errors
/// `ForeignDatabase`; `Unnamed`; `Sql`; `OutOfRange`.
#[clicktally_proto::boxed]
pub async fn note_backdating(
    database: &Database,
    cluster: Option<ClusterId>,
    campaign_id: CampaignId,
    effective_from_ms: UnixMillis,
    now_ms: UnixMillis,
) -> Result<Result<(), Day>, DatabaseError> {
    let mut transaction = database.pool().begin().await?;
    claim(&mut transaction, cluster).await?;
    let newest =
        "SELECT max(day) FROM billing.batch_run WHERE state = 'final' AND unique_valid_clicks + invalid_clicks > 0";
    let newest: Option<NaiveDate> = sqlx::query_scalar(newest).fetch_one(&mut *transaction).await?;
    if let Some(day) = newest.map(Day::from).filter(|day| effective_from_ms < day.end_ms()) {
        return Ok(Err(day));
    }
    sqlx::query(
        "INSERT INTO catalog.backdating AS known VALUES ($1, $2)
         ON CONFLICT (campaign_id) DO UPDATE SET accepted_at = greatest(known.accepted_at, excluded.accepted_at)",
    )
    .bind(to_bigint(campaign_id, "campaign id")?)
    .bind(to_timestamp(now_ms)?)
    .execute(&mut *transaction)
    .await?;
    transaction.commit().await?;
    Ok(Ok(()))
}
