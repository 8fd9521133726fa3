//! What a restore reads and corrects in a database that is not of the same moment as the archive or the replicas.

use chrono::{DateTime, Utc};
use clicktally_proto::command::CampaignTerms;
use clicktally_proto::delivery::Delivery;
use clicktally_proto::identity::cluster_id::ClusterId;
use clicktally_proto::identity::id_text::TextId;
use clicktally_proto::identity::log_id::LogId;
use clicktally_proto::identity::shard_key::{GroupId, Partitioner};
use futures::TryStreamExt;
use sqlx::Row;
use sqlx::postgres::PgRow;
use sqlx::types::Json;

use crate::audit::Generation;
use crate::audit::cluster::claim;
use crate::billing::ArchivedStream;
use crate::catalog::ExportedRevision;
use crate::column::{from_bigint, from_timestamp, generation_to_integer, to_currency};
use crate::connection::Database;
use crate::error::DatabaseError;

/// The cluster that owns the database. `None`: no cluster with an id has claimed it.
///
/// # Errors
/// `Sql`.
#[clicktally_proto::boxed]
pub async fn owner(database: &Database) -> Result<Option<ClusterId>, DatabaseError> {
    if !database.has_table("audit.cluster").await? {
        return Ok(None);
    }
    let newest = sqlx::query_scalar("SELECT cluster_id FROM audit.cluster ORDER BY generation DESC LIMIT 1");
    let id: Option<Option<Vec<u8>>> = newest.fetch_optional(database.pool()).await?;
    Ok(id.flatten().and_then(|id| ClusterId::from_bytes(&id)))
}

/// When the first cluster claimed the database, in microseconds. A copy has the same time, and no other database does.
///
/// # Errors
/// `Sql`.
#[clicktally_proto::boxed]
pub async fn claimed_at_micros(database: &Database) -> Result<Option<i64>, DatabaseError> {
    let first = sqlx::query_scalar::<_, Option<DateTime<Utc>>>("SELECT min(recorded_at) FROM audit.cluster");
    match first.fetch_one(database.pool()).await {
        Err(_) if !database.has_table("audit.cluster").await? => Ok(None),
        first => Ok(first?.map(|at| at.timestamp_micros())),
    }
}

/// One group's terms above this revision, in the order of their revisions. The terms of other groups are not held in
/// memory.
///
/// # Errors
/// `ForeignDatabase`; `Sql`; `Currency`; `OutOfRange`.
#[clicktally_proto::boxed]
pub async fn terms_after(
    database: &Database,
    cluster: ClusterId,
    partitioner: Partitioner,
    group: GroupId,
    revision: u64,
) -> Result<Vec<ExportedRevision>, DatabaseError> {
    let mut transaction = database.pool().begin().await?;
    let generation = claim(&mut transaction, Some(cluster)).await?.generation();
    let mut rows = sqlx::query(
        "SELECT terms.*, campaign.text AS campaign_text, advertiser.text AS advertiser_text
         FROM catalog.campaign_terms terms
         LEFT JOIN catalog.id_text campaign ON campaign.id = campaign_id
         LEFT JOIN catalog.id_text advertiser ON advertiser.id = advertiser_id
         WHERE revision > $1 ORDER BY revision",
    )
    .bind(generation.store(revision)?)
    .fetch(&mut *transaction);
    let mut revisions = Vec::new();
    while let Some(row) = rows.try_next().await? {
        if partitioner.group(row.try_get::<i64, _>("campaign_id")?.cast_unsigned()) == group {
            revisions.push(revision_of(&row, generation)?);
        }
    }
    drop(rows);
    transaction.commit().await?;
    Ok(revisions)
}

fn revision_of(row: &PgRow, generation: Generation) -> Result<ExportedRevision, DatabaseError> {
    let terms = CampaignTerms {
        campaign_id: row.try_get::<i64, _>("campaign_id")?.cast_unsigned(),
        advertiser_id: row.try_get::<i64, _>("advertiser_id")?.cast_unsigned(),
        name: row.try_get("name")?,
        currency: to_currency(row.try_get("currency")?)?,
        cost_per_click_micros: row.try_get("cost_per_click_micros")?,
        budget_micros: row.try_get("budget_micros")?,
        tolerance_micros: row.try_get("tolerance_micros")?,
        effective_from_ms: from_timestamp(row.try_get::<DateTime<Utc>, _>("effective_from")?)?,
        expected_revision: None,
    };
    let mut texts = Vec::new();
    for (id, column) in [(terms.campaign_id, "campaign_text"), (terms.advertiser_id, "advertiser_text")] {
        texts.extend(row.try_get::<Option<String>, _>(column)?.map(|text| TextId { id, text }));
    }
    Ok(ExportedRevision {
        revision: generation.revision(row.try_get("revision")?).ok_or(DatabaseError::OutOfRange("revision"))?,
        delivery: row.try_get::<Option<Json<Delivery>>, _>("delivery")?.map(|delivery| delivery.0),
        terms,
        texts,
        is_stopped: row.try_get("is_stopped")?,
    })
}

/// Names the topic of a generation, unless it has a name.
///
/// # Errors
/// `Sql`; `OutOfRange`.
#[clicktally_proto::boxed]
pub async fn name_generation(
    database: &Database,
    stream: ArchivedStream,
    generation: u32,
    log: LogId,
) -> Result<(), DatabaseError> {
    sqlx::query(
        "INSERT INTO billing.log_generation (stream, generation, log_id) VALUES ($1, $2, $3) ON CONFLICT DO NOTHING",
    )
    .bind(stream.as_str())
    .bind(generation_to_integer(generation)?)
    .bind(log.to_string())
    .execute(database.pool())
    .await?;
    Ok(())
}

/// The topics of clicks that the archive has read, oldest first.
///
/// # Errors
/// `Sql`; `OutOfRange`.
#[clicktally_proto::boxed]
pub async fn archived_logs(database: &Database) -> Result<Vec<LogId>, DatabaseError> {
    let all = "SELECT log_id FROM billing.log_generation WHERE stream = 'clicks' ORDER BY generation";
    let ids: Vec<String> = sqlx::query_scalar(all).fetch_all(database.pool()).await?;
    ids.iter().map(|id| id.parse().map_err(|_| DatabaseError::OutOfRange("the id of a topic"))).collect()
}

/// The window writer reads its topics from their beginning: those of another Kafka have other offsets.
///
/// # Errors
/// `Sql`.
#[clicktally_proto::boxed]
pub async fn forget_sink_progress(database: &Database) -> Result<(), DatabaseError> {
    sqlx::query("DELETE FROM reports.sink_progress").execute(database.pool()).await?;
    Ok(())
}

/// 0 if the series has no invoice.
///
/// # Errors
/// `Sql`; `OutOfRange`.
#[clicktally_proto::boxed]
pub async fn last_invoice_number(database: &Database, series: &str) -> Result<u64, DatabaseError> {
    let last = sqlx::query_scalar("SELECT coalesce(max(sequence), 0) FROM billing.issued_invoice WHERE series = $1");
    from_bigint(last.bind(series).fetch_one(database.pool()).await?, "an invoice's number")
}
