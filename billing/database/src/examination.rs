//! Checks that a server and its role suit clicktally, and changes nothing.

use crate::connection::Database;
use crate::error::{DatabaseError, OWNER_REMEDY};

/// Each condition, and what is wrong if it does not hold.
const CONDITIONS: [(&str, &str); 5] = [
    (
        "SELECT current_setting('server_version_num')::int >= 150000",
        "the server is older than PostgreSQL 15: upgrade it",
    ),
    (
        "SELECT NOT current_setting('transaction_read_only')::bool",
        "the server is read-only, as a standby is: name the primary in [postgres] url",
    ),
    (
        "SELECT current_setting('track_activities')::bool",
        "track_activities is off, so a frozen node would keep its locks: turn it on",
    ),
    (
        "SELECT current_setting('synchronous_commit') <> 'off'",
        "synchronous_commit is off, so a crash would lose invoices: turn it on",
    ),
    (
        "SELECT has_database_privilege(current_database(), 'TEMPORARY')",
        "the role may not create temporary tables: GRANT TEMPORARY ON DATABASE NAME TO ROLE",
    ),
];

const MAY_CREATE: &str =
    "SELECT (has_database_privilege(current_database(), 'CREATE') OR to_regnamespace('billing') IS NOT NULL)
    AND coalesce(has_schema_privilege(current_schema(), 'CREATE'), false)";

impl Database {
    /// What would stop or endanger a node, each with its remedy.
    ///
    /// # Errors
    /// `Sql`.
    #[clicktally_proto::boxed]
    pub async fn examine(&self) -> Result<Vec<String>, DatabaseError> {
        let holds =
            async |condition: &'static str| sqlx::query_scalar::<_, bool>(condition).fetch_one(self.pool()).await;
        let mut faults = Vec::new();
        for (condition, fault) in CONDITIONS {
            if !holds(condition).await? {
                faults.push(fault.to_owned());
            }
        }
        if !holds(MAY_CREATE).await? {
            faults.push(format!("the role may not create schemas and tables: {OWNER_REMEDY}"));
            return Ok(faults);
        }
        faults.extend(self.newer_schema().await?);
        Ok(faults)
    }
}
