//! `billing.rewritten_file`: files whose successors have the same records without some personal data.
//!
//! Promises: a successor takes the place of its file in every table at once. Runs keep the first name and hash.

use chrono::{DateTime, Utc};
use sqlx::postgres::PgRow;
use sqlx::{Connection, Row};

use super::compaction::Successor;
use super::manifest::{ManifestFile, files_of};
use crate::column::to_bigint;
use crate::connection::Database;
use crate::error::{DatabaseError, require_count};
use crate::locks::{AdvisoryLock, LockSession};

#[derive(Debug, Clone)]
pub struct RewritableFile {
    pub file: ManifestFile,
    /// A merged file has its rows too.
    pub is_replaced: bool,
    /// The personal fields of all its rows have expired.
    pub is_anonymous: bool,
}

/// The stored files, the newest first. `expiring_before`: only those of earlier hours that are not anonymous.
///
/// # Errors
/// `Sql`; `OutOfRange`.
#[clicktally_proto::boxed]
pub async fn rewritable_files(
    database: &Database,
    expiring_before: Option<DateTime<Utc>>,
) -> Result<Vec<RewritableFile>, DatabaseError> {
    let rows = sqlx::query(
        "SELECT stored.*, is_anonymous IS TRUE AS is_anonymous
         FROM billing.stored_file stored LEFT JOIN billing.rewritten_file USING (file)
         WHERE $1::timestamptz IS NULL OR (hour < $1 AND is_anonymous IS NOT TRUE) ORDER BY hour DESC, file",
    );
    rewritable_of(&rows.bind(expiring_before).fetch_all(database.pool()).await?)
}

fn rewritable_of(rows: &[PgRow]) -> Result<Vec<RewritableFile>, DatabaseError> {
    let mut files = Vec::new();
    for (file, row) in files_of(rows)?.into_iter().zip(rows) {
        let (is_replaced, is_anonymous) = (row.try_get("is_replaced")?, row.try_get("is_anonymous")?);
        files.push(RewritableFile { file, is_replaced, is_anonymous });
    }
    Ok(files)
}

/// The named files that are still stored.
///
/// # Errors
/// `Sql`; `OutOfRange`.
#[clicktally_proto::boxed]
pub async fn rewritable_among(database: &Database, names: &[String]) -> Result<Vec<RewritableFile>, DatabaseError> {
    let rows = sqlx::query(
        "SELECT stored.*, is_anonymous IS TRUE AS is_anonymous FROM billing.stored_file stored
         LEFT JOIN billing.rewritten_file rewritten ON first_file = billing.first_name(stored.file) AND rewritten.file = stored.file
         WHERE stored.file = ANY ($1) ORDER BY stored.file",
    );
    rewritable_of(&rows.bind(names).fetch_all(database.pool()).await?)
}

/// Puts the successor in the place of the file, which is an orphan then. `None`: the file needed no change. A
/// file that was given up counts again.
///
/// # Errors
/// `Sql`; `Miscounted` if the file is not stored.
#[clicktally_proto::boxed]
pub async fn record_rewrite(
    session: &mut LockSession,
    file: &ManifestFile,
    successor: Option<Successor<'_>>,
    is_anonymous: bool,
) -> Result<(), DatabaseError> {
    assert_eq!(session.lock(), AdvisoryLock::Compactor, "no file is merged or deleted meanwhile");
    let mut transaction = session.connection().begin().await?;
    sqlx::query(
        "WITH given_up AS (DELETE FROM billing.expired_file WHERE file = $1 AND given_up_by IS NOT NULL)
         INSERT INTO billing.rewritten_file VALUES (billing.first_name($1), $2, $3, $4)
         ON CONFLICT (first_file) DO UPDATE SET file = $3, is_anonymous = $4, rewritten_at = now()",
    )
    .bind(&file.file)
    .bind(&file.sha256)
    .bind(successor.map_or(file.file.as_str(), |successor| successor.file))
    .bind(is_anonymous)
    .execute(&mut *transaction)
    .await?;
    if let Some(successor) = successor {
        let renamed: i64 = sqlx::query_scalar(
            "WITH listed AS (
                UPDATE billing.archive_manifest SET file = $2, bytes = $3, sha256 = $4 WHERE file = $1 RETURNING 1),
             replaced AS (UPDATE billing.replaced_file SET file = $2, bytes = $3, sha256 = $4 WHERE file = $1 RETURNING 1),
             parts AS (UPDATE billing.replaced_file SET replaced_by = $2 WHERE replaced_by = $1),
             imported AS (UPDATE billing.import_file SET file = $2 WHERE file = $1)
             SELECT count(*) FROM (TABLE listed UNION ALL TABLE replaced) renamed",
        )
        .bind(&file.file)
        .bind(successor.file)
        .bind(to_bigint(successor.bytes, "bytes")?)
        .bind(successor.sha256)
        .fetch_one(&mut *transaction)
        .await?;
        require_count("rewritten files", 1, renamed.unsigned_abs())?;
    }
    Ok(transaction.commit().await?)
}

/// Gives each file the name and the hash with which it was first written.
///
/// # Errors
/// `Sql`.
#[clicktally_proto::boxed]
pub async fn as_first_written(database: &Database, files: &mut [ManifestFile]) -> Result<(), DatabaseError> {
    let names: Vec<&str> = files.iter().map(|file| file.file.as_str()).collect();
    let first: Vec<(String, Option<String>)> = sqlx::query_as(
        "SELECT billing.first_name(name), first_sha256::text FROM unnest($1::text[]) WITH ORDINALITY AS named (name, place)
         LEFT JOIN billing.rewritten_file ON first_file = billing.first_name(name) ORDER BY place",
    )
    .bind(&names)
    .fetch_all(database.pool())
    .await?;
    for (file, (name, sha256)) in files.iter_mut().zip(first) {
        file.file = name;
        if let Some(sha256) = sha256 {
            file.sha256 = sha256;
        }
    }
    Ok(())
}
