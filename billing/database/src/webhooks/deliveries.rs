//! What follows from each post to a webhook, and `catalog.webhook_delivery`: its last posts.

use std::time::Duration;

use chrono::{DateTime, Utc};
use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::identity::ids::AdvertiserId;

use super::outbox::{DueEvent, EventType};
use super::outdated::{CampaignEvent, outdated};
use crate::column::{from_timestamp, to_bigint, to_text};
use crate::connection::Database;
use crate::error::DatabaseError;

/// What a failed post says about its receiver.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Failure {
    /// All events wait. The pause doubles from 5 s to an hour, and lasts at least as long as the receiver has asked.
    Unavailable { retry_after: Duration },
    /// Later events go ahead. The refused ones are tried again after as long as they are old, from 5 s to an hour.
    Refused,
    /// The receiver wants no more posts, so its events are deleted.
    Gone,
}

pub struct PastDelivery {
    pub id: String,
    pub event_type: String,
    pub posted_ms: UnixMillis,
    pub error: Option<String>,
}

/// The events of a campaign that were queued up to the taken one, which is the last row.
const UP_TO_TAKEN: &str = "SELECT sequence, type, data ->> 'period' FROM catalog.webhook_event
    WHERE advertiser_id = $1 AND sequence <= $2 AND data -> 'campaign_id' = $3 ORDER BY sequence";

const TAKEN: &str = "WITH taken AS (
        DELETE FROM catalog.webhook_event WHERE advertiser_id = $1 AND (sequence = $2 OR sequence = ANY ($3)))
    UPDATE catalog.webhook SET failures = 0, last_error = NULL, post_at = now() WHERE advertiser_id = $1";

const UNAVAILABLE: &str = "UPDATE catalog.webhook SET failures = failures + 1, last_error = $2,
    post_at = now() + greatest(least(5 * 2 ^ least(failures, 10), 3600), $3) * interval '1 second' WHERE advertiser_id = $1";

const REFUSED: &str = "WITH refused AS (
        UPDATE catalog.webhook_event SET is_refused = true, was_refused = true
        WHERE advertiser_id = $1 AND sequence = $3 RETURNING queued_at)
    UPDATE catalog.webhook SET failures = 0, last_error = $2, post_at = now(), retry_at = coalesce(retry_at,
        now() + least(greatest((SELECT now() - queued_at FROM refused), interval '5 seconds'), interval '1 hour'))
    WHERE advertiser_id = $1";

const GONE: &str = "WITH dropped AS (DELETE FROM catalog.webhook_event WHERE advertiser_id = $1)
    UPDATE catalog.webhook SET is_gone = true, last_error = $2 WHERE advertiser_id = $1";

/// The lock skips a webhook that is being deleted.
const RECORD: &str = "WITH old AS (
        DELETE FROM catalog.webhook_delivery WHERE advertiser_id = $1 AND sequence <= (
            SELECT sequence FROM catalog.webhook_delivery WHERE advertiser_id = $1 ORDER BY sequence DESC OFFSET 19 LIMIT 1))
    INSERT INTO catalog.webhook_delivery (advertiser_id, id, type, error)
    SELECT advertiser_id, $2, $3, $4 FROM catalog.webhook WHERE advertiser_id = $1 FOR KEY SHARE";

async fn outdated_by(database: &Database, webhook: i64, taken: &DueEvent) -> Result<Vec<i64>, DatabaseError> {
    let Some(campaign) = taken.data.get("campaign_id") else { return Ok(Vec::new()) };
    let query = sqlx::query_as(UP_TO_TAKEN).bind(webhook).bind(taken.sequence).bind(campaign);
    let rows: Vec<(i64, String, Option<String>)> = query.fetch_all(database.pool()).await?;
    let queued = rows.into_iter().filter_map(|(sequence, name, period)| {
        let event_type = EventType::ALL.into_iter().find(|known| known.as_str() == name)?;
        Some(CampaignEvent { sequence, event_type, period })
    });
    Ok(outdated(&Vec::from_iter(queued), taken.sequence))
}

/// `failed`: `None` if the webhook has taken the event, which is then deleted. Otherwise it has the error, for people.
///
/// # Errors
/// `Sql`; `OutOfRange`.
#[clicktally_proto::boxed]
pub async fn note_delivery(
    database: &Database,
    webhook: AdvertiserId,
    event: &DueEvent,
    failed: Option<(Failure, String)>,
) -> Result<(), DatabaseError> {
    let (webhook, (failure, error)) = (to_bigint(webhook, "advertiser id")?, failed.unzip());
    let error = error.as_deref().map(to_text);
    let of_failure = |statement: &'static str| sqlx::query(statement).bind(webhook).bind(error.clone());
    let query = match failure {
        None => {
            sqlx::query(TAKEN).bind(webhook).bind(event.sequence).bind(outdated_by(database, webhook, event).await?)
        }
        Some(Failure::Unavailable { retry_after }) => of_failure(UNAVAILABLE).bind(retry_after.as_secs_f64()),
        Some(Failure::Refused) => of_failure(REFUSED).bind(event.sequence),
        Some(Failure::Gone) => of_failure(GONE),
    };
    query.execute(database.pool()).await?;
    let record = sqlx::query(RECORD).bind(webhook).bind(&event.id).bind(&event.event_type).bind(error);
    record.execute(database.pool()).await?;
    Ok(())
}

/// The newest first.
///
/// # Errors
/// `Sql`; `OutOfRange`.
#[clicktally_proto::boxed]
pub async fn past_deliveries(database: &Database, webhook: AdvertiserId) -> Result<Vec<PastDelivery>, DatabaseError> {
    let rows: Vec<(String, String, DateTime<Utc>, Option<String>)> = sqlx::query_as(
        "SELECT id, type, posted_at, error FROM catalog.webhook_delivery WHERE advertiser_id = $1 ORDER BY sequence DESC",
    )
    .bind(to_bigint(webhook, "advertiser id")?)
    .fetch_all(database.pool())
    .await?;
    let delivery = |(id, event_type, posted_at, error)| {
        Ok(PastDelivery { id, event_type, posted_ms: from_timestamp(posted_at)?, error })
    };
    rows.into_iter().map(delivery).collect()
}
