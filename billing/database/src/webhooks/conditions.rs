//! `catalog.webhook_condition`: what was last announced of each campaign. Also whether webhooks are on.
//!
//! Every write uses the session of `AdvisoryLock::WebhookEvents`, so a previous holder of that lock changes nothing.

use clicktally_proto::identity::cluster_id::ClusterId;
use clicktally_proto::identity::ids::CampaignId;
use sqlx::Connection;
use sqlx::types::JsonValue;

use super::outbox::{NewEvent, queue_events};
use crate::audit::cluster::claim;
use crate::connection::Database;
use crate::error::DatabaseError;
use crate::locks::LockSession;

const ALL: &str = "SELECT campaign_id, condition FROM catalog.webhook_condition";

const STORE: &str = "INSERT INTO catalog.webhook_condition SELECT * FROM unnest($1::bigint[], $2::jsonb[])
    ON CONFLICT (campaign_id) DO UPDATE SET condition = excluded.condition";

const IS_ON: &str = "SELECT EXISTS (SELECT FROM catalog.webhook WHERE advertiser_id = 0)";

/// An operator without an endpoint gets no type of event. Pending events of other types than its own are deleted.
const SWITCH_ON: &str =
    "WITH dropped AS (DELETE FROM catalog.webhook_event WHERE advertiser_id = 0 AND type <> ALL ($1::text[]))
    INSERT INTO catalog.webhook (advertiser_id, url, secret, events)
    VALUES (0, '', '', $1)
    ON CONFLICT (advertiser_id) DO UPDATE SET events = excluded.events, post_at = now(), retry_at = now(), is_gone = false";

const SWITCH_OFF: [&str; 3] = [
    "DELETE FROM catalog.webhook WHERE advertiser_id = 0",
    "DELETE FROM catalog.webhook_event",
    "DELETE FROM catalog.webhook_condition",
];

/// # Errors
/// `Sql`.
#[clicktally_proto::boxed]
pub async fn announced_conditions(session: &mut LockSession) -> Result<Vec<(CampaignId, JsonValue)>, DatabaseError> {
    let rows: Vec<(i64, JsonValue)> = sqlx::query_as(ALL).fetch_all(session.connection()).await?;
    Ok(rows.into_iter().map(|(campaign, condition)| (campaign.cast_unsigned(), condition)).collect())
}

/// Stores new conditions and queues their events, in one transaction. While webhooks are off, it only stores.
///
/// # Errors
/// `ForeignDatabase`; `Unnamed`; `Sql`.
#[clicktally_proto::boxed]
pub async fn announce(
    session: &mut LockSession,
    cluster: Option<ClusterId>,
    conditions: Vec<(CampaignId, JsonValue)>,
    events: &[NewEvent],
) -> Result<(), DatabaseError> {
    let (campaigns, conditions): (Vec<i64>, Vec<JsonValue>) =
        conditions.into_iter().map(|(campaign, condition)| (campaign.cast_signed(), condition)).unzip();
    let mut transaction = session.connection().begin().await?;
    claim(&mut transaction, cluster).await?;
    sqlx::query(STORE).bind(campaigns).bind(conditions).execute(&mut *transaction).await?;
    queue_events(&mut transaction, events).await?;
    Ok(transaction.commit().await?)
}

/// # Errors
/// `Sql`.
#[clicktally_proto::boxed]
pub async fn are_webhooks_on(database: &Database) -> Result<bool, DatabaseError> {
    Ok(sqlx::query_scalar(IS_ON).fetch_one(database.pool()).await?)
}

/// From now on, events are queued. Safe to repeat.
///
/// # Errors
/// `ForeignDatabase`; `Unnamed`; `Sql`.
#[clicktally_proto::boxed]
pub async fn switch_on(
    session: &mut LockSession,
    cluster: Option<ClusterId>,
    operator_events: &[String],
) -> Result<(), DatabaseError> {
    let mut transaction = session.connection().begin().await?;
    claim(&mut transaction, cluster).await?;
    sqlx::query(SWITCH_ON).bind(operator_events).execute(&mut *transaction).await?;
    Ok(transaction.commit().await?)
}

/// Deletes all conditions and pending events. The endpoints of advertisers stay.
///
/// # Errors
/// `ForeignDatabase`; `Unnamed`; `Sql`.
#[clicktally_proto::boxed]
pub async fn switch_off(session: &mut LockSession, cluster: Option<ClusterId>) -> Result<(), DatabaseError> {
    let mut transaction = session.connection().begin().await?;
    claim(&mut transaction, cluster).await?;
    for statement in SWITCH_OFF {
        sqlx::query(statement).execute(&mut *transaction).await?;
    }
    Ok(transaction.commit().await?)
}
