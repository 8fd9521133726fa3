//! `billing.archive_identity`: which archive the manifest describes. It has one row, whose id never changes.

use clicktally_proto::identity::shard_key::Partitioner;

use super::NIGHTLY_VERDICTS;
use crate::connection::Database;
use crate::error::DatabaseError;
use crate::locks::LockSession;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ArchiveIdentity {
    pub id: String,
    /// Where a node or a restore has last found the archive.
    pub location: String,
}

/// The archive's identity. `None` until an archive has been opened, and before the table is created.
///
/// # Errors
/// `Sql`.
#[clicktally_proto::boxed]
pub async fn archive_identity(database: &Database) -> Result<Option<ArchiveIdentity>, DatabaseError> {
    if !database.has_table("billing.archive_identity").await? {
        return Ok(None);
    }
    let row = sqlx::query_as("SELECT archive_id, location FROM billing.archive_identity");
    Ok(row.fetch_optional(database.pool()).await?.map(|(id, location)| ArchiveIdentity { id, location }))
}

/// The file of the manifest with the latest arrivals. `None` if there is none, or no manifest yet.
///
/// # Errors
/// `Sql`.
#[clicktally_proto::boxed]
pub async fn newest_archived_file(database: &Database) -> Result<Option<String>, DatabaseError> {
    if !database.has_table("billing.archive_manifest").await? {
        return Ok(None);
    }
    let newest = "SELECT file FROM billing.archive_manifest ORDER BY hour DESC, file DESC LIMIT 1";
    Ok(sqlx::query_scalar(newest).fetch_optional(database.pool()).await?)
}

/// The file that was committed last in the newest hour, for each stream and group. So it has one of each archiver.
/// Nightly verdicts are left out: a command that has written them into a copy must not halt the nodes.
///
/// # Errors
/// `Sql`.
#[clicktally_proto::boxed]
pub async fn last_written_files(database: &Database) -> Result<Vec<String>, DatabaseError> {
    let last = "SELECT DISTINCT ON (stream, shard / $1) file FROM billing.archive_manifest manifest
        WHERE hour = (SELECT max(hour) FROM billing.archive_manifest WHERE hour <= now() AND log_generation <> $2)
            AND log_generation <> $2
            AND NOT EXISTS (SELECT FROM billing.uncounted_file uncounted WHERE uncounted.file = manifest.file)
            AND NOT EXISTS (SELECT FROM billing.expired_file expired WHERE expired.file = manifest.file)
        ORDER BY stream, shard / $1, age(xmin), file DESC";
    let last = sqlx::query_scalar(last).bind(Partitioner::new(1).partitions()).bind(i64::from(NIGHTLY_VERDICTS));
    Ok(last.fetch_all(database.pool()).await?)
}

/// # Errors
/// `Sql`.
#[clicktally_proto::boxed]
pub async fn draw_archive_id(session: &mut LockSession) -> Result<String, DatabaseError> {
    Ok(sqlx::query_scalar("SELECT gen_random_uuid()::text").fetch_one(session.connection()).await?)
}

/// # Errors
/// `Sql`, also if the archive has an id already.
#[clicktally_proto::boxed]
pub async fn name_archive(session: &mut LockSession, identity: &ArchiveIdentity) -> Result<(), DatabaseError> {
    let insert = sqlx::query("INSERT INTO billing.archive_identity (archive_id, location) VALUES ($1, $2)");
    insert.bind(&identity.id).bind(&identity.location).execute(session.connection()).await?;
    Ok(())
}

#[clicktally_proto::boxed]
pub async fn note_place(database: &Database, place: &str) -> Result<(), DatabaseError> {
    let update = sqlx::query("UPDATE billing.archive_identity SET location = $1 WHERE location <> $1");
    update.bind(place).execute(database.pool()).await?;
    Ok(())
}
