//! `billing.replaced_file`: files that have left the manifest, because a merged file has their rows.
//!
//! Promises: the manifest has each offset once in every snapshot. A file that a run names is never forgotten.

use std::ops::Range;
use std::time::Duration;

use chrono::{DateTime, Utc};
use sqlx::{Connection, PgConnection};

use super::manifest::{ManifestFile, files_of, select_files};
use crate::column::to_bigint;
use crate::connection::Database;
use crate::error::{DatabaseError, require_count};
use crate::locks::{AdvisoryLock, LockSession, lock_in_transaction};

/// A merged or rewritten file that is in the object store.
#[derive(Debug, Clone, Copy)]
pub struct Successor<'a> {
    pub file: &'a str,
    pub bytes: u64,
    pub sha256: &'a str,
}

/// Files of these hours of arrival that no run has read and that were not merged a moment ago. Ordered by stream,
/// shard, generation and offset.
///
/// # Errors
/// `Sql`; `OutOfRange`.
#[clicktally_proto::boxed]
pub async fn mergeable_files(
    database: &Database,
    hours: Range<DateTime<Utc>>,
) -> Result<Vec<ManifestFile>, DatabaseError> {
    let rows = sqlx::query(select_files!(
        "WHERE hour >= $1 AND hour < $2
            AND NOT EXISTS (SELECT FROM billing.replaced_file WHERE replaced_by = archive_manifest.file)
            AND NOT EXISTS (SELECT FROM billing.expired_file expired WHERE expired.file = archive_manifest.file)
            AND NOT EXISTS (SELECT FROM billing.run_file WHERE computed_at >= $1 AND first_file = billing.first_name(file))
         ORDER BY stream, shard, log_generation, offset_from"
    ))
    .bind(hours.start)
    .bind(hours.end)
    .fetch_all(database.pool())
    .await?;
    files_of(&rows)
}

/// Puts the successor in the place of its parts. The manifest itself refuses parts that do not follow each other.
///
/// # Errors
/// `Sql`; `Miscounted` if a part is not in the manifest.
#[clicktally_proto::boxed]
pub async fn replace_files(
    session: &mut LockSession,
    parts: &[ManifestFile],
    successor: Successor<'_>,
) -> Result<(), DatabaseError> {
    assert_eq!(session.lock(), AdvisoryLock::Compactor, "no orphan is collected between an upload and its row");
    let names: Vec<&str> = parts.iter().map(|part| part.file.as_str()).collect();
    let mut transaction = session.connection().begin().await?;
    sqlx::query("INSERT INTO billing.replaced_file SELECT *, $2 FROM billing.archive_manifest WHERE file = ANY ($1)")
        .bind(&names)
        .bind(successor.file)
        .execute(&mut *transaction)
        .await?;
    let left = sqlx::query("DELETE FROM billing.archive_manifest WHERE file = ANY ($1)").bind(&names);
    require_count("replaced files", parts.len() as u64, left.execute(&mut *transaction).await?.rows_affected())?;
    sqlx::query(
        "INSERT INTO billing.archive_manifest (file, bytes, sha256, stream, log_generation, shard, hour, offset_from,
            offset_to, rows, malformed_rows, min_event_time_ms, max_event_time_ms, event_days)
         SELECT $1, $2, $3, stream, log_generation, shard, hour, min(offset_from), max(offset_to), sum(rows),
            sum(malformed_rows), min(min_event_time_ms), max(max_event_time_ms),
            ARRAY(SELECT DISTINCT unnest(event_days) FROM billing.replaced_file WHERE replaced_by = $1 ORDER BY 1)
         FROM billing.replaced_file WHERE replaced_by = $1 GROUP BY stream, log_generation, shard, hour",
    )
    .bind(successor.file)
    .bind(to_bigint(successor.bytes, "bytes")?)
    .bind(successor.sha256)
    .execute(&mut *transaction)
    .await?;
    Ok(transaction.commit().await?)
}

#[derive(Debug, Clone)]
pub struct ForgottenPart {
    pub file: String,
    pub merged_file: String,
    /// Hash of the merged file. `None` if that file has expired or was declared lost.
    pub merged_sha256: Option<String>,
}

/// Removes the rows of files that were replaced at least `after` ago and that no run names. Returns those files, now
/// orphans, in the order of their merged files.
///
/// # Errors
/// `Sql`.
#[clicktally_proto::boxed]
pub async fn forget_replaced(session: &mut LockSession, after: Duration) -> Result<Vec<ForgottenPart>, DatabaseError> {
    assert_eq!(session.lock(), AdvisoryLock::Compactor, "the compactor deletes what it has replaced");
    let mut transaction = session.connection().begin().await?;
    // Take the billing lock, because a run records its files under it.
    lock_in_transaction(&mut transaction, AdvisoryLock::Billing).await?;
    // Only runs after a file's arrival can name it. The margin of a week allows for a wrong clock.
    let mut forgotten: Vec<(String, String, Option<String>)> = sqlx::query_as(
        "WITH due AS (
            SELECT file, hour FROM billing.replaced_file WHERE NOT is_kept AND replaced_at <= audit.expiry_time() - make_interval(secs => $1)),
         named AS (
            SELECT file, bool_or(state = 'final') AS is_final FROM due JOIN billing.run_file ON first_file = billing.first_name(file)
            WHERE computed_at >= (SELECT min(hour) FROM due) - interval '168 hours' GROUP BY file),
         kept AS (UPDATE billing.replaced_file SET is_kept = true WHERE file IN (SELECT file FROM named WHERE is_final))
         DELETE FROM billing.replaced_file part WHERE file IN (SELECT file FROM due EXCEPT SELECT file FROM named)
         RETURNING replaced_by, file, (SELECT sha256::text FROM billing.stored_file WHERE file = part.replaced_by)",
    )
    .bind(after.as_secs_f64())
    .fetch_all(&mut *transaction)
    .await?;
    transaction.commit().await?;
    forgotten.sort();
    let part = |(merged_file, file, merged_sha256)| ForgottenPart { file, merged_file, merged_sha256 };
    Ok(forgotten.into_iter().map(part).collect())
}

/// The files of the manifest, and the replaced ones that are still kept. None of them has expired.
///
/// # Errors
/// `Sql`; `OutOfRange`.
#[clicktally_proto::boxed]
pub async fn stored_files(database: &Database) -> Result<Vec<ManifestFile>, DatabaseError> {
    files_of(&sqlx::query(select_files!("billing.stored_file", "")).fetch_all(database.pool()).await?)
}

/// Fails if any of the files was deleted, because a run that names a deleted file could never be proven. The
/// transaction must hold the billing lock.
pub(super) async fn require_stored(t: &mut PgConnection, files: &[String]) -> Result<(), DatabaseError> {
    let all =
        "SELECT count(*) = cardinality($1) FROM billing.stored_file WHERE billing.first_name(file) = ANY ($1::text[])";
    let are_stored: bool = sqlx::query_scalar(all).bind(files).fetch_one(t).await?;
    if are_stored { Ok(()) } else { Err(DatabaseError::FilesDeleted) }
}
