//! `catalog.backdating`: when the cluster accepted first terms that begin in the past.

use chrono::{DateTime, NaiveDate, Utc};
use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::identity::cluster_id::ClusterId;
use clicktally_proto::identity::ids::CampaignId;

use crate::audit::cluster::claim;
use crate::column::{from_timestamp, to_bigint, to_timestamp};
use crate::connection::Database;
use crate::day::Day;
use crate::error::DatabaseError;

/// Why first terms cannot begin that early.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum BackdatingRefusal {
    /// The newest final day that has billed the campaign by terms. An earlier cluster may have had them.
    Billed(Day),
    /// The decision that has assigned or written off clicks which the terms would cover.
    Decided(i64),
}

/// Records that a campaign is about to get first terms from `effective_from_ms` on. A final day that they cover is due
/// again once they have reached PostgreSQL.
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
) -> Result<Result<(), BackdatingRefusal>, DatabaseError> {
    let mut transaction = database.pool().begin().await?;
    claim(&mut transaction, cluster).await?;
    let (billed, decision): (Option<NaiveDate>, Option<i64>) = sqlx::query_as(
        "SELECT (SELECT max(day) FROM billing.batch_campaign_day WHERE campaign_id = $1 AND terms_revision <> 0
                AND day = ANY (ARRAY(SELECT day FROM billing.batch_run WHERE state = 'final' AND day >= since))),
            (SELECT min(decision_id) FROM billing.decided_day WHERE campaign_id = $1 AND day >= since)
         FROM (SELECT ($2 AT TIME ZONE 'UTC')::date) asked (since)",
    )
    .bind(to_bigint(campaign_id, "campaign id")?)
    .bind(to_timestamp(effective_from_ms)?)
    .fetch_one(&mut *transaction)
    .await?;
    let billed = billed.map(|day| BackdatingRefusal::Billed(day.into()));
    if let Some(refusal) = billed.or(decision.map(BackdatingRefusal::Decided)) {
        return Ok(Err(refusal));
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

/// When the newest backdating was accepted whose terms are not in PostgreSQL. They are on their way, or were never
/// committed.
///
/// # Errors
/// `Sql`; `OutOfRange`.
#[clicktally_proto::boxed]
pub async fn pending_backdating(database: &Database) -> Result<Option<UnixMillis>, DatabaseError> {
    let newest = sqlx::query_scalar(
        "SELECT max(accepted_at) FROM catalog.backdating
         WHERE NOT EXISTS (SELECT FROM catalog.campaign_terms WHERE campaign_id = backdating.campaign_id)",
    );
    let accepted_at: Option<DateTime<Utc>> = newest.fetch_one(database.pool()).await?;
    accepted_at.map(from_timestamp).transpose()
}
