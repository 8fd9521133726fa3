//! The files of nightly verdicts in the manifest, and `billing.published_verdicts`: how far the topic has their copies.

use sqlx::Connection;

use super::log_generation::NIGHTLY_VERDICTS;
use super::manifest::{ManifestFile, NewFile, files_of, insert_file, select_files};
use crate::column::to_bigint;
use crate::connection::Database;
use crate::error::DatabaseError;
use crate::locks::{AdvisoryLock, LockSession};

/// Adds all files of one review, or none.
///
/// # Errors
/// `ManifestRefused`; `Sql`; `OutOfRange`.
#[clicktally_proto::boxed]
pub async fn add_files(session: &mut LockSession, files: &[NewFile]) -> Result<(), DatabaseError> {
    assert_eq!(session.lock(), AdvisoryLock::NightlyVerdicts, "one review at a time hands out offsets");
    let mut transaction = session.connection().begin().await?;
    for file in files {
        insert_file(&mut transaction, file).await?;
    }
    Ok(transaction.commit().await?)
}

/// The first file whose verdicts are not yet copied to the topic.
///
/// # Errors
/// `Sql`; `OutOfRange`.
#[clicktally_proto::boxed]
pub async fn next_unpublished(database: &Database) -> Result<Option<ManifestFile>, DatabaseError> {
    let next = sqlx::query(select_files!(
        "billing.counted_file",
        "WHERE stream = 'verdicts' AND log_generation = $1 AND shard = 0
            AND offset_to > (SELECT offset_to FROM billing.published_verdicts)
         ORDER BY offset_to LIMIT 1"
    ));
    Ok(files_of(&next.bind(NIGHTLY_VERDICTS.cast_signed()).fetch_all(database.pool()).await?)?.pop())
}

/// # Errors
/// `Sql`; `OutOfRange`.
#[clicktally_proto::boxed]
pub async fn note_published(database: &Database, file: &ManifestFile) -> Result<(), DatabaseError> {
    let note = sqlx::query("UPDATE billing.published_verdicts SET offset_to = greatest(offset_to, $1)");
    Ok(note.bind(to_bigint(file.offset_to, "log offset")?).execute(database.pool()).await.map(drop)?)
}
