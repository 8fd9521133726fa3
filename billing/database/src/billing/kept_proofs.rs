//! `billing.kept_proof`: the proofs of invoice lines that were made for a download. It is a cache.

use crate::column::to_bigint;
use crate::connection::Database;
use crate::error::DatabaseError;

const KEPT_DAYS: i32 = 7;
/// Maximum total size of the cached proofs, before PostgreSQL compresses them. The largest proof has about 25 MB.
const KEPT_BYTES_MAX: i64 = 512 << 20;
const KEPT_PROOFS_MAX: i64 = 10_000;

#[derive(Debug, Clone, Copy)]
pub struct ProofKey<'a> {
    pub number: &'a str,
    /// The line's number on the invoice, from 1.
    pub line: u64,
    /// The name and the id of the key that has signed the proof's root.
    pub signer: &'a str,
}

/// # Errors
/// `Sql`; `OutOfRange`.
#[clicktally_proto::boxed]
pub async fn read_proof(database: &Database, key: ProofKey<'_>) -> Result<Option<String>, DatabaseError> {
    let line = to_bigint(key.line, "invoice line")?;
    let read =
        sqlx::query_scalar("SELECT content FROM billing.kept_proof WHERE number = $1 AND line = $2 AND signer = $3");
    Ok(read.bind(key.number).bind(line).bind(key.signer).fetch_optional(database.pool()).await?)
}

/// Caches a proof, replacing any proof of the same line by another signer, and evicts old proofs.
///
/// # Errors
/// `Sql`; `OutOfRange`.
#[clicktally_proto::boxed]
pub async fn write_proof(database: &Database, key: ProofKey<'_>, content: &str) -> Result<(), DatabaseError> {
    sqlx::query(
        "INSERT INTO billing.kept_proof (number, line, signer, content) VALUES ($1, $2, $3, $4)
         ON CONFLICT (number, line) DO UPDATE SET signer = excluded.signer, content = excluded.content, made_at = now()",
    )
    .bind(key.number)
    .bind(to_bigint(key.line, "invoice line")?)
    .bind(key.signer)
    .bind(content)
    .execute(database.pool())
    .await?;
    expire_proofs(database).await
}

/// Deletes the proofs that are too old, and the oldest of those that exceed the room.
///
/// # Errors
/// `Sql`.
#[clicktally_proto::boxed]
pub async fn expire_proofs(database: &Database) -> Result<(), DatabaseError> {
    // `octet_length` uses the stored size, so the proofs themselves are not read.
    sqlx::query(
        "DELETE FROM billing.kept_proof WHERE (number, line) IN (
            SELECT number, line FROM (
                SELECT number, line, made_at, count(*) OVER newer AS proofs, sum(octet_length(content)) OVER newer AS bytes
                FROM billing.kept_proof WINDOW newer AS (ORDER BY made_at DESC ROWS UNBOUNDED PRECEDING)) ranked
            WHERE made_at < now() - make_interval(days => $1) OR proofs > $2 OR bytes > $3)",
    )
    .bind(KEPT_DAYS)
    .bind(KEPT_PROOFS_MAX)
    .bind(KEPT_BYTES_MAX)
    .execute(database.pool())
    .await?;
    Ok(())
}
