//! `catalog.webhook`: where an advertiser's events go.

use clicktally_proto::identity::cluster_id::ClusterId;
use clicktally_proto::identity::ids::AdvertiserId;

use crate::audit::cluster::claim;
use crate::column::to_bigint;
use crate::connection::Database;
use crate::error::DatabaseError;

/// The key of the operator's webhook. No advertiser has this id.
pub const OPERATOR: AdvertiserId = 0;

const STATUS: &str = "SELECT url, events, last_error, is_gone,
        (SELECT count(*) FROM catalog.webhook_event WHERE advertiser_id = $1)
    FROM catalog.webhook WHERE advertiser_id = $1";

const SET: &str = "WITH unwanted AS (DELETE FROM catalog.webhook_event WHERE advertiser_id = $1 AND type <> ALL ($3))
    INSERT INTO catalog.webhook AS hook (advertiser_id, url, events, secret) VALUES ($1, $2, $3, $4)
    ON CONFLICT (advertiser_id) DO UPDATE SET url = excluded.url, events = excluded.events,
        secret = CASE WHEN $5 THEN excluded.secret ELSE hook.secret END, failures = 0, post_at = now(), retry_at = now(),
        is_gone = false
    RETURNING secret = $4";

/// A webhook without its secret. The URL of a chat is a password too, so this has no `Debug`.
pub struct WebhookStatus {
    pub url: String,
    /// `None`: all types.
    pub events: Option<Vec<String>>,
    /// `None` unless the last post failed.
    pub last_error: Option<String>,
    /// The receiver has answered 410.
    pub is_gone: bool,
    pub pending_events: u64,
}

pub struct NewWebhook<'a> {
    pub url: &'a str,
    /// `None`: all types.
    pub events: Option<Vec<&'static str>>,
    /// An existing webhook keeps its own, unless `rotates_secret`.
    pub secret: &'a str,
    pub rotates_secret: bool,
}

/// # Errors
/// `Sql`; `OutOfRange`.
#[clicktally_proto::boxed]
pub async fn webhook_status(
    database: &Database,
    advertiser: AdvertiserId,
) -> Result<Option<WebhookStatus>, DatabaseError> {
    let query = sqlx::query_as::<_, (String, Option<Vec<String>>, Option<String>, bool, i64)>(STATUS);
    let row = query.bind(to_bigint(advertiser, "advertiser id")?).fetch_optional(database.pool()).await?;
    Ok(row.map(|(url, events, last_error, is_gone, pending)| WebhookStatus {
        url,
        events,
        last_error,
        is_gone,
        pending_events: pending.unsigned_abs(),
    }))
}

/// Pending events of its types stay, and are due at once. Returns whether the new secret is in force.
///
/// # Errors
/// `ForeignDatabase`; `Unnamed`; `Sql`; `OutOfRange`.
#[clicktally_proto::boxed]
pub async fn set_webhook(
    database: &Database,
    cluster: Option<ClusterId>,
    advertiser: AdvertiserId,
    webhook: NewWebhook<'_>,
) -> Result<bool, DatabaseError> {
    let mut transaction = database.pool().begin().await?;
    claim(&mut transaction, cluster).await?;
    let has_new_secret: bool = sqlx::query_scalar(SET)
        .bind(to_bigint(advertiser, "advertiser id")?)
        .bind(webhook.url)
        .bind(webhook.events)
        .bind(webhook.secret)
        .bind(webhook.rotates_secret)
        .fetch_one(&mut *transaction)
        .await?;
    transaction.commit().await?;
    Ok(has_new_secret)
}

/// Also deletes its pending events. Safe to repeat.
///
/// # Errors
/// `ForeignDatabase`; `Unnamed`; `Sql`; `OutOfRange`.
#[clicktally_proto::boxed]
pub async fn remove_webhook(
    database: &Database,
    cluster: Option<ClusterId>,
    advertiser: AdvertiserId,
) -> Result<(), DatabaseError> {
    let mut transaction = database.pool().begin().await?;
    claim(&mut transaction, cluster).await?;
    sqlx::query("DELETE FROM catalog.webhook WHERE advertiser_id = $1")
        .bind(to_bigint(advertiser, "advertiser id")?)
        .execute(&mut *transaction)
        .await?;
    Ok(transaction.commit().await?)
}
