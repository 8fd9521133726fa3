//! `audit.last_backup`: when the last backup finished, by PostgreSQL's clock.

use crate::connection::Database;
use crate::error::DatabaseError;

/// Does nothing in a database without the table, because a backup before an upgrade must not migrate.
///
/// # Errors
/// `Sql`.
#[clicktally_proto::boxed]
pub async fn note_backup(database: &Database) -> Result<(), DatabaseError> {
    if database.has_table("audit.last_backup").await? {
        sqlx::query("UPDATE audit.last_backup SET finished_at = now()").execute(database.pool()).await?;
    }
    Ok(())
}

/// Seconds since the last backup. Before the first one, they count from the creation of the table.
///
/// # Errors
/// `Sql`.
#[clicktally_proto::boxed]
pub async fn backup_age_s(database: &Database) -> Result<f64, DatabaseError> {
    let age = sqlx::query_scalar("SELECT extract(epoch FROM now() - finished_at)::float8 FROM audit.last_backup");
    Ok(age.fetch_one(database.pool()).await?)
}
