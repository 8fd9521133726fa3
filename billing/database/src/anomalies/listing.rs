//! The episodes that a reader asks for.

use std::ops::Range;

use clicktally_proto::anomaly::HISTORY_S;
use clicktally_proto::identity::ids::{AdvertiserId, CampaignId};

use super::episodes::{StoredEpisode, select_episodes, stored};
use crate::column::to_bigint;
use crate::connection::Database;
use crate::error::DatabaseError;

const LIST: &str = select_episodes!(
    "WHERE ends > to_timestamp($1::bigint) AND begins < to_timestamp($2::bigint)
        AND ($3::text IS NULL OR scope = $3)
        AND ($4::text IS NULL OR (scope = 'source' AND source = $4))
        AND ($5::bigint IS NULL OR (scope = 'campaign' AND campaign_id = $5))
        AND ($6::bigint IS NULL OR (scope = 'campaign' AND campaign_id IN (SELECT catalog.campaigns_of($6))))
        AND ($7::bigint IS NULL OR (begins, id) < (to_timestamp($7), $8::text))
    ORDER BY begins DESC, id DESC LIMIT $9::bigint"
);

const AGE: &str =
    "SELECT coalesce(extract(epoch FROM (now() AT TIME ZONE 'UTC') - min(begins AT TIME ZONE 'UTC')), 0)::bigint
    FROM reports.campaign_hour WHERE campaign_id = $1::bigint
        AND begins AT TIME ZONE 'UTC' >= (now() - $2::bigint * interval '1 second') AT TIME ZONE 'UTC'";

/// All conditions must hold.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EpisodeQuestion {
    /// The episodes that overlap it.
    pub span_s: Range<i64>,
    pub scope: Option<String>,
    pub source: Option<String>,
    pub campaign_id: Option<CampaignId>,
    pub advertiser_id: Option<AdvertiserId>,
    /// The start and the id of the previous page's last episode.
    pub after: Option<(i64, String)>,
    pub items_max: u32,
}

/// Newest first.
///
/// # Errors
/// `Sql`; `OutOfRange`.
#[clicktally_proto::boxed]
pub async fn list_episodes(database: &Database, asked: &EpisodeQuestion) -> Result<Vec<StoredEpisode>, DatabaseError> {
    let rows = sqlx::query(LIST)
        .bind(asked.span_s.start)
        .bind(asked.span_s.end)
        .bind(asked.scope.as_deref())
        .bind(asked.source.as_deref())
        .bind(asked.campaign_id.map(|id| to_bigint(id, "campaign id")).transpose()?)
        .bind(asked.advertiser_id.map(|id| to_bigint(id, "advertiser id")).transpose()?)
        .bind(asked.after.as_ref().map(|(start_s, _)| *start_s))
        .bind(asked.after.as_ref().map(|(_, id)| id.as_str()))
        .bind(i64::from(asked.items_max))
        .fetch_all(database.pool())
        .await?;
    rows.iter().map(stored).collect()
}

/// How much history the rule has of a campaign: the age of its first hour with clicks, among those that count.
///
/// # Errors
/// `Sql`; `OutOfRange`.
#[clicktally_proto::boxed]
pub async fn history_s(database: &Database, campaign_id: CampaignId) -> Result<i64, DatabaseError> {
    let age = sqlx::query_scalar(AGE).bind(to_bigint(campaign_id, "campaign id")?).bind(HISTORY_S);
    Ok(age.fetch_one(database.pool()).await?)
}
