//! `audit.heartbeat`: shows a node whether PostgreSQL still has what it has committed.

use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::identity::ids::NodeId;

use crate::column::{from_timestamp, to_bigint};
use crate::connection::Database;
use crate::error::DatabaseError;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[must_use]
pub enum Heartbeat {
    Committed {
        number: i64,
    },
    /// PostgreSQL is an older copy.
    Lost {
        /// The last heartbeat of the node that the copy has, by the clock of PostgreSQL.
        kept_at_ms: Option<UnixMillis>,
    },
}

/// `last`: the number that this process has last seen committed, or 0. After `Lost`, it begins with 0 again.
///
/// # Errors
/// `Sql`; `OutOfRange`.
#[clicktally_proto::boxed]
pub async fn send_heartbeat(database: &Database, node: NodeId, last: i64) -> Result<Heartbeat, DatabaseError> {
    let node = to_bigint(node, "node id")?;
    // The row of an older copy stays as it is, so a lost answer does not hide the finding.
    let count = "INSERT INTO audit.heartbeat AS stored
        SELECT $1, 1, now() WHERE $2 = 0 OR EXISTS (SELECT FROM audit.heartbeat WHERE node = $1 AND number >= $2)
        ON CONFLICT (node) DO UPDATE SET number = stored.number + 1, at = now() RETURNING number";
    if let Some(number) = sqlx::query_scalar(count).bind(node).bind(last).fetch_optional(database.pool()).await? {
        return Ok(Heartbeat::Committed { number });
    }
    let kept_at = sqlx::query_scalar("SELECT at FROM audit.heartbeat WHERE node = $1").bind(node);
    Ok(Heartbeat::Lost { kept_at_ms: kept_at.fetch_optional(database.pool()).await?.map(from_timestamp).transpose()? })
}
