//! `catalog.campaign_order`: the insertion order and line item under which an advertiser books a campaign. Insert-only.
//! Only invoices read it.

use clicktally_proto::identity::cluster_id::ClusterId;
use clicktally_proto::identity::ids::CampaignId;
use sqlx::PgConnection;

use super::advertiser::Precondition;
use crate::audit::cluster::claim;
use crate::column::{from_bigint, to_bigint};
use crate::connection::Database;
use crate::error::DatabaseError;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Order {
    pub insertion_order: Option<String>,
    pub line_item: Option<String>,
}

/// One revision. Every campaign begins with revision 0, which names nothing.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct CampaignOrder {
    pub order: Order,
    pub revision: u64,
}

/// Adds a revision. The inner error is the revision for which the precondition does not hold.
///
/// # Errors
/// `ForeignDatabase`; `Unnamed`; `Sql`; `OutOfRange`.
#[clicktally_proto::boxed]
pub async fn set_order(
    database: &Database,
    cluster: Option<ClusterId>,
    campaign_id: CampaignId,
    order: Order,
    precondition: Precondition,
) -> Result<Result<CampaignOrder, u64>, DatabaseError> {
    let mut transaction = database.pool().begin().await?;
    claim(&mut transaction, cluster).await?;
    loop {
        let now = newest(&mut transaction, campaign_id).await?.revision;
        if !precondition.holds(Some(now)) {
            return Ok(Err(now));
        }
        // Waits for a concurrent change, and adds nothing if that one took the revision.
        let added = sqlx::query("INSERT INTO catalog.campaign_order VALUES ($1, $2, $3, $4) ON CONFLICT DO NOTHING")
            .bind(to_bigint(campaign_id, "campaign id")?)
            .bind(to_bigint(now + 1, "revision")?)
            .bind(&order.insertion_order)
            .bind(&order.line_item)
            .execute(&mut *transaction)
            .await?;
        if added.rows_affected() > 0 {
            transaction.commit().await?;
            return Ok(Ok(CampaignOrder { order, revision: now + 1 }));
        }
    }
}

/// The newest revision.
///
/// # Errors
/// `Sql`; `OutOfRange`.
#[clicktally_proto::boxed]
pub async fn campaign_order(database: &Database, campaign_id: CampaignId) -> Result<CampaignOrder, DatabaseError> {
    newest(&mut *database.pool().acquire().await?, campaign_id).await
}

async fn newest(t: &mut PgConnection, campaign_id: CampaignId) -> Result<CampaignOrder, DatabaseError> {
    let row: Option<(Option<String>, Option<String>, i64)> = sqlx::query_as(
        "SELECT insertion_order, line_item, revision FROM catalog.campaign_order WHERE campaign_id = $1
         ORDER BY revision DESC LIMIT 1",
    )
    .bind(to_bigint(campaign_id, "campaign id")?)
    .fetch_optional(t)
    .await?;
    let (insertion_order, line_item, revision) = row.unwrap_or_default();
    Ok(CampaignOrder { order: Order { insertion_order, line_item }, revision: from_bigint(revision, "revision")? })
}
