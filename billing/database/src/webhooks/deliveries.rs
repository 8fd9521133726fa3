//! What follows from each post to a webhook, and `catalog.webhook_delivery`: its last posts.

use std::time::Duration;

use chrono::{DateTime, Utc};
use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::identity::ids::AdvertiserId;

use super::outbox::DueEvent;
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

/// A refused start of a campaign must not arrive after its stop, nor a refused stop after its start, nor a refused
/// warning after its budget is spent or renewed.
const TAKEN: &str = "WITH taken AS (
        DELETE FROM catalog.webhook_event event USING catalog.webhook_event own
        WHERE (own.advertiser_id, own.sequence) = ($1, $2) AND event.advertiser_id = $1 AND (event.sequence = $2
            OR event.sequence < $2 AND event.data -> 'campaign_id' = own.data -> 'campaign_id'
                AND CASE WHEN 'budget.nearly_spent' IN (event.type, own.type)
                    THEN own.type = 'budget.spent' AND event.data -> 'period' = own.data -> 'period'
                        OR own.type = 'campaign.serving' AND (event.data ->> 'period' = 'daily' OR EXISTS (
                            SELECT FROM catalog.webhook_event spent WHERE spent.advertiser_id = $1 AND spent.type = 'budget.spent'
                                AND spent.sequence BETWEEN event.sequence AND $2
                                AND (spent.data -> 'campaign_id', spent.data -> 'period') = (own.data -> 'campaign_id', event.data -> 'period')))
                    ELSE (event.type = 'campaign.serving') <> (own.type = 'campaign.serving') END))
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

/// `failed`: `None` if the webhook has taken the event, which is then deleted. Otherwise it has the error, for people.
///
/// # Errors
/// `Sql`; `OutOfRange`.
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
        None => sqlx::query(TAKEN).bind(webhook).bind(event.sequence),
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
