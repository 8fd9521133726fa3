//! `audit.request`: who changed or read what. Each row has the hash of the one before, and goes only for its age.

use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::identity::ids::NodeId;
use serde::Serialize;
use sqlx::Row;

use crate::column::{from_bigint, from_timestamp, to_bigint, to_text, to_timestamp};
use crate::connection::Database;
use crate::error::DatabaseError;

/// Each node has a chain of each kind.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RequestKind {
    Change,
    /// GET and HEAD.
    Read,
}

impl RequestKind {
    fn name(self) -> &'static str {
        match self {
            RequestKind::Change => "change",
            RequestKind::Read => "read",
        }
    }
}

/// One request that was answered.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct AuditedRequest {
    pub at_ms: UnixMillis,
    /// The name of a key, or the subject of a token. Empty if the caller gave none that counts.
    pub caller: String,
    pub method: String,
    /// The request's path, without the query string.
    pub path: String,
    /// 0 if the caller did not wait for the answer.
    pub status: u16,
}

/// A recorded request.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct RecordedRequest {
    pub node: NodeId,
    /// Counts the requests of this kind to the node, from 1.
    pub number: u64,
    #[serde(flatten)]
    pub request: AuditedRequest,
}

/// Where the chain of a node ends. Kept elsewhere, it shows later whether its newest rows were removed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct ChainEnd {
    pub node: NodeId,
    pub kind: String,
    pub requests: u64,
    /// How many of them were deleted for their age.
    pub expired: u64,
    /// In hexadecimal digits.
    pub hash: String,
}

/// The first row of a node that is not as it was written, or whose predecessor is gone.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct BrokenChain {
    pub node: NodeId,
    pub kind: String,
    pub number: u64,
}

/// Records requests in their order, all or none. Only the node itself records its requests.
///
/// # Errors
/// `Sql`; `OutOfRange`.
#[clicktally_proto::boxed]
pub async fn add_requests(database: &Database, node: NodeId, requests: &[AuditedRequest]) -> Result<(), DatabaseError> {
    let texts = |of: fn(&AuditedRequest) -> &str| requests.iter().map(of).map(to_text).collect::<Vec<_>>();
    sqlx::query(
        "INSERT INTO audit.request (node, at, caller, method, path, status)
         SELECT $1, * FROM unnest($2::timestamptz[], $3::text[], $4::text[], $5::text[], $6::integer[])",
    )
    .bind(to_bigint(node, "node id")?)
    .bind(requests.iter().map(|request| to_timestamp(request.at_ms)).collect::<Result<Vec<_>, _>>()?)
    .bind(texts(|request| &request.caller))
    .bind(texts(|request| &request.method))
    .bind(texts(|request| &request.path))
    .bind(requests.iter().map(|request| i32::from(request.status)).collect::<Vec<_>>())
    .execute(database.pool())
    .await?;
    Ok(())
}

/// Deletes the older requests of all nodes, by the clock of PostgreSQL. The others can still be verified.
///
/// # Errors
/// `Sql`.
#[clicktally_proto::boxed]
pub async fn expire_requests(database: &Database, kind: RequestKind, kept_days: u32) -> Result<(), DatabaseError> {
    // The function measures from the clock, so it also keeps the days by which the horizon is behind.
    let expire = sqlx::query(
        "SELECT audit.expire($1, $2 + ceil(extract(epoch FROM now() - audit.expiry_time()) / 86400)::bigint)",
    );
    expire.bind(kind.name()).bind(i64::from(kept_days)).execute(database.pool()).await?;
    Ok(())
}

/// The newest requests of all nodes, newest first.
///
/// # Errors
/// `Sql`; `OutOfRange`.
#[clicktally_proto::boxed]
pub async fn newest_requests(
    database: &Database,
    kind: RequestKind,
    limit: u32,
) -> Result<Vec<RecordedRequest>, DatabaseError> {
    let rows = sqlx::query(
        "SELECT node, number, at, caller, method, path, status FROM audit.request WHERE kind = $2
         ORDER BY at DESC, node, number DESC LIMIT $1",
    )
    .bind(i64::from(limit))
    .bind(kind.name())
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
#[clicktally_proto::boxed]
pub async fn verify_requests(database: &Database) -> Result<(Vec<ChainEnd>, Vec<BrokenChain>), DatabaseError> {
    let ends = sqlx::query(
        "SELECT node, kind, coalesce(last.number, expired.number) AS number, coalesce(expired.number, 0) AS expired,
            encode(coalesce(last.hash, expired.hash), 'hex') AS hash
         FROM (SELECT DISTINCT ON (node, kind) * FROM audit.request ORDER BY node DESC, kind DESC, number DESC) AS last
         FULL JOIN audit.expired USING (node, kind) ORDER BY node, kind",
    )
    .fetch_all(database.pool())
    .await?;
    let broken = sqlx::query(
        "SELECT node, kind, min(link.number) AS number
         FROM (SELECT request, node, kind, number, hash, lag(hash) OVER chain AS previous, lag(number) OVER chain AS before
               FROM audit.request AS request WINDOW chain AS (PARTITION BY node, kind ORDER BY number)) AS link
         LEFT JOIN audit.expired USING (node, kind)
         WHERE link.number <> coalesce(before, expired.number, 0) + 1
            OR link.hash <> audit.request_hash(request, coalesce(previous, expired.hash, ''))
         GROUP BY node, kind ORDER BY node, kind",
    )
    .fetch_all(database.pool())
    .await?;
    let place = |row: &sqlx::postgres::PgRow| {
        let node = from_bigint(row.try_get("node")?, "node id")?;
        Ok::<_, DatabaseError>((
            node,
            row.try_get::<String, _>("kind")?,
            from_bigint(row.try_get("number")?, "number of a request")?,
        ))
    };
    let end = |row: &sqlx::postgres::PgRow| {
        let (node, kind, requests) = place(row)?;
        let expired = from_bigint(row.try_get("expired")?, "number of a request")?;
        Ok(ChainEnd { node, kind, requests, expired, hash: row.try_get("hash")? })
    };
    let break_at =
        |row: &sqlx::postgres::PgRow| place(row).map(|(node, kind, number)| BrokenChain { node, kind, number });
    Ok((
        ends.iter().map(end).collect::<Result<_, DatabaseError>>()?,
        broken.iter().map(break_at).collect::<Result<_, _>>()?,
    ))
}
