//! `audit.request`: the requests that change something. Append-only, and each row has the hash of the one before.

use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::identity::ids::NodeId;
use serde::Serialize;
use sqlx::Row;

use crate::column::{from_bigint, from_timestamp, to_bigint, to_text, to_timestamp};
use crate::connection::Database;
use crate::error::DatabaseError;

/// One request that was answered.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct AuditedRequest {
    pub at_ms: UnixMillis,
    /// The name of a key, or the subject of a token. Empty if the caller gave none that counts.
    pub caller: String,
    pub method: String,
    /// Without the query.
    pub path: String,
    /// 0 if the caller did not wait for the answer.
    pub status: u16,
}

/// A recorded request.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct RecordedRequest {
    pub node: NodeId,
    /// Counts the requests of the node, from 1.
    pub number: u64,
    #[serde(flatten)]
    pub request: AuditedRequest,
}

/// Where the chain of a node ends. Kept elsewhere, it shows later whether its newest rows were removed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct ChainEnd {
    pub node: NodeId,
    pub requests: u64,
    /// In hexadecimal digits.
    pub hash: String,
}

/// The first row of a node that is not as it was written, or whose predecessor is gone.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct BrokenChain {
    pub node: NodeId,
    pub number: u64,
}

/// Records requests in their order, all or none. Only the node itself records its requests.
///
/// # Errors
/// `Sql`; `OutOfRange`.
pub async fn add_requests(database: &Database, node: NodeId, requests: &[AuditedRequest]) -> Result<(), DatabaseError> {
    let mut transaction = database.pool().begin().await?;
    for request in requests {
        sqlx::query(
            "INSERT INTO audit.request (node, at, caller, method, path, status) VALUES ($1, $2, $3, $4, $5, $6)",
        )
        .bind(to_bigint(node, "node id")?)
        .bind(to_timestamp(request.at_ms)?)
        .bind(to_text(&request.caller))
        .bind(&request.method)
        .bind(&request.path)
        .bind(i16::try_from(request.status).map_err(|_| DatabaseError::OutOfRange("HTTP status"))?)
        .execute(&mut *transaction)
        .await?;
    }
    Ok(transaction.commit().await?)
}

/// The newest requests of all nodes, newest first.
///
/// # Errors
/// `Sql`; `OutOfRange`.
pub async fn newest_requests(database: &Database, limit: u32) -> Result<Vec<RecordedRequest>, DatabaseError> {
    let rows = sqlx::query(
        "SELECT node, number, at, caller, method, path, status FROM audit.request ORDER BY at DESC, node, number DESC
         LIMIT $1",
    )
    .bind(i64::from(limit))
    .fetch_all(database.pool())
    .await?;
    let recorded = |row: &sqlx::postgres::PgRow| {
        Ok(RecordedRequest {
            node: from_bigint(row.try_get("node")?, "node id")?,
            number: from_bigint(row.try_get("number")?, "number of a request")?,
            request: AuditedRequest {
                at_ms: from_timestamp(row.try_get("at")?)?,
                caller: row.try_get("caller")?,
                method: row.try_get("method")?,
                path: row.try_get("path")?,
                status: row.try_get::<i16, _>("status")?.unsigned_abs(),
            },
        })
    };
    rows.iter().map(recorded).collect()
}

/// Reads every row again. Returns where the chains end, and where they are broken.
///
/// # Errors
/// `Sql`; `OutOfRange`.
pub async fn verify_requests(database: &Database) -> Result<(Vec<ChainEnd>, Vec<BrokenChain>), DatabaseError> {
    let ends = sqlx::query(
        "SELECT DISTINCT ON (node) node, number, encode(hash, 'hex') AS hash FROM audit.request ORDER BY node, number DESC",
    )
    .fetch_all(database.pool())
    .await?;
    let broken = sqlx::query(
        "SELECT node, min(number) AS number
         FROM (SELECT request, node, number, hash, lag(hash) OVER chain AS previous, lag(number) OVER chain AS before
               FROM audit.request AS request WINDOW chain AS (PARTITION BY node ORDER BY number)) AS row
         WHERE number <> coalesce(before, 0) + 1 OR hash <> audit.request_hash(request, coalesce(previous, ''))
         GROUP BY node ORDER BY node",
    )
    .fetch_all(database.pool())
    .await?;
    let place = |row: &sqlx::postgres::PgRow| {
        let node = from_bigint(row.try_get("node")?, "node id")?;
        Ok::<_, DatabaseError>((node, from_bigint(row.try_get("number")?, "number of a request")?))
    };
    let end = |row: &sqlx::postgres::PgRow| {
        let (node, requests) = place(row)?;
        Ok(ChainEnd { node, requests, hash: row.try_get("hash")? })
    };
    let break_at = |row: &sqlx::postgres::PgRow| place(row).map(|(node, number)| BrokenChain { node, number });
    Ok((
        ends.iter().map(end).collect::<Result<_, DatabaseError>>()?,
        broken.iter().map(break_at).collect::<Result<_, _>>()?,
    ))
}
