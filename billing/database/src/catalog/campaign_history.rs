//! The revisions of one campaign in `catalog.campaign_terms`, for people.

use std::collections::BTreeMap;

use chrono::{DateTime, Utc};
use clicktally_proto::command::CampaignTerms;
use clicktally_proto::delivery::Delivery;
use clicktally_proto::identity::cluster_id::ClusterId;
use clicktally_proto::identity::ids::{AdvertiserId, CampaignId};
use sqlx::Row;
use sqlx::postgres::PgRow;
use sqlx::types::Json;

use crate::audit::REVISION_END;
use crate::audit::cluster::claim;
use crate::column::{from_bigint, to_bigint, to_currency};
use crate::connection::Database;
use crate::error::DatabaseError;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TermsRevision {
    /// The revision in the cluster that accepted the terms.
    pub revision: u64,
    pub terms: CampaignTerms,
    pub delivery: Option<Delivery>,
    pub is_stopped: bool,
}

#[derive(Debug, Clone, Copy)]
pub struct HistoryQuery {
    pub campaign_id: CampaignId,
    /// Only the terms of this advertiser. An early release let a campaign change its advertiser.
    pub advertiser_id: Option<AdvertiserId>,
    /// Only revisions below this position.
    pub before: i64,
    pub limit: usize,
}

/// The newest revisions first, each with its position. Positions also order the revisions of earlier clusters.
/// `of_replica`: revisions of this cluster that PostgreSQL may not have yet.
///
/// # Errors
/// `ForeignDatabase`; `Unnamed`; `Sql`; `Currency`; `OutOfRange`.
#[clicktally_proto::boxed]
pub async fn campaign_history(
    database: &Database,
    cluster: Option<ClusterId>,
    query: HistoryQuery,
    of_replica: Vec<TermsRevision>,
) -> Result<Vec<(i64, TermsRevision)>, DatabaseError> {
    let mut transaction = database.pool().begin().await?;
    let generation = claim(&mut transaction, cluster).await?.generation();
    let rows = sqlx::query(
        "SELECT campaign_id, revision, advertiser_id, name, currency::text AS currency, cost_per_click_micros,
            budget_micros, tolerance_micros, effective_from, delivery, is_stopped
         FROM catalog.campaign_terms
         WHERE campaign_id = $1 AND advertiser_id = coalesce($2, advertiser_id) AND revision < $3
         ORDER BY revision DESC LIMIT $4",
    )
    .bind(to_bigint(query.campaign_id, "campaign id")?)
    .bind(query.advertiser_id.map(u64::cast_signed))
    .bind(query.before)
    .bind(i64::try_from(query.limit).unwrap_or(i64::MAX))
    .fetch_all(&mut *transaction)
    .await?;
    transaction.commit().await?;
    let mut found = rows.iter().map(of_row).collect::<Result<BTreeMap<_, _>, _>>()?;
    for recent in of_replica {
        let position = generation.store(recent.revision)?;
        if position < query.before && query.advertiser_id.is_none_or(|own| own == recent.terms.advertiser_id) {
            found.insert(position, recent);
        }
    }
    Ok(found.into_iter().rev().take(query.limit).collect())
}

fn of_row(row: &PgRow) -> Result<(i64, TermsRevision), DatabaseError> {
    let position: i64 = row.try_get("revision")?;
    let effective_from: DateTime<Utc> = row.try_get("effective_from")?;
    let terms = CampaignTerms {
        campaign_id: from_bigint(row.try_get("campaign_id")?, "campaign_id")?,
        advertiser_id: from_bigint(row.try_get("advertiser_id")?, "advertiser_id")?,
        name: row.try_get("name")?,
        currency: to_currency(row.try_get("currency")?)?,
        cost_per_click_micros: row.try_get("cost_per_click_micros")?,
        budget_micros: row.try_get("budget_micros")?,
        tolerance_micros: row.try_get("tolerance_micros")?,
        effective_from_ms: from_bigint(effective_from.timestamp_millis().max(0), "effective_from")?,
        expected_revision: None,
    };
    let delivery = row.try_get::<Option<Json<Delivery>>, _>("delivery")?.map(|delivery| delivery.0);
    Ok((
        position,
        TermsRevision {
            revision: from_bigint(position, "revision")? % REVISION_END,
            terms,
            delivery,
            is_stopped: row.try_get("is_stopped")?,
        },
    ))
}
