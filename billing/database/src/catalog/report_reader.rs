//! Roles of PostgreSQL with which an advertiser reads its own reports and invoices, and nothing else.

use clicktally_proto::identity::ids::AdvertiserId;

use crate::connection::Database;
use crate::error::DatabaseError;

/// Lets the role read the reports of this advertiser, instead of those that it could read before.
///
/// # Errors
/// `Sql`: the role does not exist, has other rights, or a table was in use for five seconds. Nothing has changed then.
#[clicktally_proto::boxed]
pub async fn grant_reports(database: &Database, role: &str, advertiser: AdvertiserId) -> Result<(), DatabaseError> {
    let grant = sqlx::query("SELECT catalog.grant_reports($1, $2)").bind(role).bind(advertiser.cast_signed());
    grant.execute(database.pool()).await?;
    Ok(())
}

/// Revokes the role's access to reports, from its next transaction on. Returns whether the role was an advertiser's.
///
/// # Errors
/// `Sql`: another grant would show it all rows. Nothing has changed then.
#[clicktally_proto::boxed]
pub async fn revoke_reports(database: &Database, role: &str) -> Result<bool, DatabaseError> {
    Ok(sqlx::query_scalar("SELECT catalog.revoke_reports($1)").bind(role).fetch_one(database.pool()).await?)
}
