//! `catalog.webhook_event`: the events that each webhook has yet to take, in order.

use chrono::{DateTime, Utc};
use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::identity::ids::AdvertiserId;
use sqlx::types::JsonValue;
use sqlx::{PgConnection, Row};

use crate::column::{from_timestamp, to_bigint, to_text};
use crate::connection::Database;
use crate::error::DatabaseError;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum EventType {
    NearlySpent,
    Spent,
    Paused,
    Serving,
    InvoiceIssued,
}

impl EventType {
    pub const ALL: [EventType; 5] =
        [EventType::NearlySpent, EventType::Spent, EventType::Paused, EventType::Serving, EventType::InvoiceIssued];

    pub fn as_str(self) -> &'static str {
        match self {
            EventType::NearlySpent => "budget.nearly_spent",
            EventType::Spent => "budget.spent",
            EventType::Paused => "campaign.paused",
            EventType::Serving => "campaign.serving",
            EventType::InvoiceIssued => "invoice.issued",
        }
    }
}

#[derive(Debug, Clone)]
pub struct NewEvent {
    pub advertiser_id: AdvertiserId,
    pub event_type: EventType,
    /// A sentence for people, not escaped.
    pub text: String,
    pub data: JsonValue,
}

/// An event and its webhook. It holds a secret, so it has no `Debug`.
pub struct DueEvent {
    /// Empty for the operator, as `secret` is.
    pub url: String,
    pub secret: String,
    pub sequence: i64,
    pub id: String,
    pub event_type: String,
    pub text: String,
    pub data: JsonValue,
    pub queued_at_ms: UnixMillis,
    /// The webhook's failed posts in a row.
    pub failures: i32,
    pub was_refused: bool,
}

/// Queues each row of a query for its advertiser's webhook and the operator's, if webhooks are on. The lock skips a
/// webhook that is being deleted, whose foreign key would fail the transaction.
macro_rules! queue {
    ($events:literal) => {
        concat!(
            "INSERT INTO catalog.webhook_event (advertiser_id, type, text, data)
             SELECT hook.advertiser_id, event.type, event.text, event.data FROM (",
            $events,
            ") AS event (advertiser_id, type, text, data, place)
             JOIN catalog.webhook hook ON hook.advertiser_id IN (0, event.advertiser_id)
             WHERE (hook.events IS NULL OR event.type = ANY (hook.events)) AND NOT hook.is_gone
                AND EXISTS (SELECT FROM catalog.webhook WHERE advertiser_id = 0)
             ORDER BY event.place FOR KEY SHARE OF hook"
        )
    };
}

const QUEUE: &str = queue!("SELECT * FROM unnest($1::bigint[], $2::text[], $3::text[], $4::jsonb[]) WITH ORDINALITY");

/// The fields are those of `GET /v1/invoices`, where an amount above 2^53 - 1 is a string.
const QUEUE_INVOICES: &str = queue!(
    "SELECT advertiser_id, $2::text,
        format('%s %s was issued to advertiser %s', replace(kind, '_', ' '), number, catalog.written(advertiser_id)),
        jsonb_build_object('number', number, 'kind', kind, 'advertiser_id', catalog.written(advertiser_id),
            'from', first_day, 'to', last_day, 'issued_on', issued_on, 'due_on', due_on, 'corrects', corrects,
            'payable', jsonb_build_object('currency', currency, 'amount_micros',
                CASE WHEN payable_micros < 9007199254740992 THEN to_jsonb(payable_micros) ELSE to_jsonb(payable_micros::text) END),
            'open', jsonb_build_object('currency', currency, 'amount_micros',
                CASE WHEN open_micros < 9007199254740992 THEN to_jsonb(open_micros) ELSE to_jsonb(open_micros::text) END),
            'email', (SELECT email FROM catalog.advertiser WHERE advertiser_id = issued.advertiser_id)),
        sequence
     FROM billing.issued_invoice issued JOIN billing.invoice_balance USING (number) WHERE number = ANY ($1::text[])"
);

/// Webhooks that fail come last, and the others take turns.
const DUE_WEBHOOKS: &str = "SELECT advertiser_id FROM catalog.webhook hook
    WHERE post_at <= now()
        AND EXISTS (SELECT FROM catalog.webhook_event WHERE advertiser_id = hook.advertiser_id AND NOT is_refused)
    ORDER BY advertiser_id <> 0, failures, post_at LIMIT $1::bigint";

const NEXT: &str = "SELECT url, secret, sequence, id, type, text, data, queued_at, failures, was_refused
    FROM catalog.webhook JOIN catalog.webhook_event USING (advertiser_id)
    WHERE advertiser_id = $1 AND post_at <= now() AND NOT is_refused ORDER BY was_refused, sequence LIMIT 1";

/// At most one test waits for a webhook. It ends a pause, so that it is posted at once.
const QUEUE_TEST: &str = "WITH hook AS (
        UPDATE catalog.webhook SET post_at = now(), retry_at = now() WHERE advertiser_id = $1 AND NOT is_gone RETURNING advertiser_id)
    INSERT INTO catalog.webhook_event (advertiser_id, type, text, data)
    SELECT advertiser_id, 'webhook.test', 'this is a test', jsonb_build_object('advertiser_id', catalog.written(advertiser_id))
    FROM hook WHERE NOT EXISTS (SELECT FROM catalog.webhook_event WHERE advertiser_id = $1 AND type = 'webhook.test')";

const RETRY_REFUSED: &str = "WITH due AS (
        UPDATE catalog.webhook SET retry_at = NULL WHERE retry_at <= now() RETURNING advertiser_id)
    UPDATE catalog.webhook_event SET is_refused = false WHERE is_refused AND advertiser_id IN (TABLE due)";

const GIVE_UP: &str = "WITH expired AS (
        DELETE FROM catalog.webhook_event WHERE queued_at < audit.expiry_time() - interval '3 days' RETURNING advertiser_id)
    SELECT CASE advertiser_id WHEN 0 THEN NULL ELSE catalog.written(advertiser_id) END, count(*)
    FROM expired GROUP BY advertiser_id";

const OPERATOR_ERROR: &str = "SELECT last_error FROM catalog.webhook WHERE advertiser_id = 0 AND last_error IS NOT NULL
    AND (is_gone OR EXISTS (SELECT FROM catalog.webhook_event WHERE advertiser_id = 0))";

pub(super) async fn queue_events(t: &mut PgConnection, events: &[NewEvent]) -> Result<(), DatabaseError> {
    sqlx::query(QUEUE)
        .bind(events.iter().map(|event| event.advertiser_id.cast_signed()).collect::<Vec<i64>>())
        .bind(events.iter().map(|event| event.event_type.as_str()).collect::<Vec<&str>>())
        .bind(events.iter().map(|event| to_text(&event.text)).collect::<Vec<String>>())
        .bind(events.iter().map(|event| event.data.clone()).collect::<Vec<JsonValue>>())
        .execute(t)
        .await?;
    Ok(())
}

/// Call it in the transaction that issues the invoices.
pub(crate) async fn queue_invoices(t: &mut PgConnection, numbers: Vec<String>) -> Result<(), DatabaseError> {
    sqlx::query(QUEUE_INVOICES).bind(numbers).bind(EventType::InvoiceIssued.as_str()).execute(t).await?;
    Ok(())
}

/// Queues the event `webhook.test`, whatever types the webhook gets.
///
/// # Errors
/// `Sql`; `OutOfRange`.
#[clicktally_proto::boxed]
pub async fn queue_test(database: &Database, webhook: AdvertiserId) -> Result<(), DatabaseError> {
    sqlx::query(QUEUE_TEST).bind(to_bigint(webhook, "advertiser id")?).execute(database.pool()).await?;
    Ok(())
}

/// The webhooks that have an event and no pause, the most urgent first. Refused events whose time has come count again.
///
/// # Errors
/// `Sql`.
#[clicktally_proto::boxed]
pub async fn due_webhooks(database: &Database, count_max: u16) -> Result<Vec<AdvertiserId>, DatabaseError> {
    sqlx::query(RETRY_REFUSED).execute(database.pool()).await?;
    let due: Vec<i64> = sqlx::query_scalar(DUE_WEBHOOKS).bind(i64::from(count_max)).fetch_all(database.pool()).await?;
    Ok(due.into_iter().map(i64::cast_unsigned).collect())
}

/// The oldest event of a webhook. `None` also during the pause after a failure.
///
/// # Errors
/// `Sql`; `OutOfRange`.
#[clicktally_proto::boxed]
pub async fn next_event(database: &Database, webhook: AdvertiserId) -> Result<Option<DueEvent>, DatabaseError> {
    let query = sqlx::query(NEXT).bind(to_bigint(webhook, "advertiser id")?);
    let Some(row) = query.fetch_optional(database.pool()).await? else { return Ok(None) };
    Ok(Some(DueEvent {
        url: row.try_get("url")?,
        secret: row.try_get("secret")?,
        sequence: row.try_get("sequence")?,
        id: row.try_get("id")?,
        event_type: row.try_get("type")?,
        text: row.try_get("text")?,
        data: row.try_get("data")?,
        queued_at_ms: from_timestamp(row.try_get::<DateTime<Utc>, _>("queued_at")?)?,
        failures: row.try_get("failures")?,
        was_refused: row.try_get("was_refused")?,
    }))
}

/// Deletes the events that are three days old. Returns their number by advertiser; `None` is the operator.
///
/// # Errors
/// `Sql`.
#[clicktally_proto::boxed]
pub async fn give_up_events(database: &Database) -> Result<Vec<(Option<String>, i64)>, DatabaseError> {
    Ok(sqlx::query_as(GIVE_UP).fetch_all(database.pool()).await?)
}

/// Why events wait for the operator's webhook, if its last post failed.
///
/// # Errors
/// `Sql`.
#[clicktally_proto::boxed]
pub async fn operator_error(database: &Database) -> Result<Option<String>, DatabaseError> {
    Ok(sqlx::query_scalar(OPERATOR_ERROR).fetch_optional(database.pool()).await?)
}
