//! `audit.last_backup`: when the last backup finished, by PostgreSQL's clock, and why a later one has failed.

use sqlx::FromRow;

use crate::connection::Database;
use crate::error::DatabaseError;

/// It added the columns `is_taken` and `failure`.
const FAILURES_MIGRATION: i64 = 90;

#[derive(Debug, Clone, PartialEq, FromRow)]
pub struct LastBackup {
    /// Before the first backup, the seconds count from the creation of the table.
    pub age_s: f64,
    pub is_taken: bool,
    pub failure: Option<String>,
}

impl LastBackup {
    /// What an operator must know. `age_max_hours`: 0 for no limit.
    pub fn fault(&self, age_max_hours: u32) -> Option<String> {
        let hours = (self.age_s / 3_600.0).floor();
        let is_old = self.is_taken && age_max_hours > 0 && hours >= f64::from(age_max_hours);
        let old = format!("the newest backup is {hours} hours old: take one, or raise [archive] backup_age_max_hours");
        self.failure.as_ref().map(|failure| format!("the last backup has failed: {failure}")).or(is_old.then_some(old))
    }
}

/// A backup before an upgrade must not migrate, so this writes what the schema has room for.
///
/// # Errors
/// `Sql`.
#[clicktally_proto::boxed]
pub async fn note_backup(database: &Database) -> Result<(), DatabaseError> {
    let note = if database.schema_version().await? >= FAILURES_MIGRATION {
        "UPDATE audit.last_backup SET finished_at = now(), is_taken = true, failure = NULL"
    } else if database.has_table("audit.last_backup").await? {
        "UPDATE audit.last_backup SET finished_at = now()"
    } else {
        return Ok(());
    };
    Ok(sqlx::query(note).execute(database.pool()).await.map(drop)?)
}

/// The next backup that succeeds clears it.
///
/// # Errors
/// `Sql`.
#[clicktally_proto::boxed]
pub async fn note_failed_backup(database: &Database, failure: &str) -> Result<(), DatabaseError> {
    let note = sqlx::query("UPDATE audit.last_backup SET failure = left($1, 1000)");
    Ok(note.bind(failure).execute(database.pool()).await.map(drop)?)
}

/// `None` in a database that this build has not migrated.
///
/// # Errors
/// `Sql`.
#[clicktally_proto::boxed]
pub async fn last_backup(database: &Database) -> Result<Option<LastBackup>, DatabaseError> {
    if database.schema_version().await? < FAILURES_MIGRATION {
        return Ok(None);
    }
    let last =
        "SELECT extract(epoch FROM now() - finished_at)::float8 AS age_s, is_taken, failure FROM audit.last_backup";
    Ok(sqlx::query_as(last).fetch_optional(database.pool()).await?)
}
