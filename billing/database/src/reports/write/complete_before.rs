//! `reports.complete_before`: how far `reports.ad_minute` has the final windows of each group.

use std::collections::BTreeMap;

use clicktally_proto::event_time::Minute;
use clicktally_proto::identity::cluster_id::ClusterId;
use clicktally_proto::identity::shard_key::GroupId;
use sqlx::Connection;

use crate::audit::Generation;
use crate::audit::cluster::claim;
use crate::column::{to_minute, to_timestamp};
use crate::connection::Database;
use crate::error::DatabaseError;
use crate::locks::{AdvisoryLock, LockSession};

/// Every window of the group before this minute is final, and all its rows are in PostgreSQL.
pub type CompleteBefore = BTreeMap<GroupId, Minute>;

/// Records the writer's progress. A group's minute never moves backwards, because two writers may briefly overlap.
///
/// # Errors
/// `ForeignDatabase`; `OwnerChanged`; `Sql`.
#[clicktally_proto::boxed]
pub async fn note_complete(
    session: &mut LockSession,
    cluster: Option<ClusterId>,
    generation: Generation,
    complete: &CompleteBefore,
) -> Result<(), DatabaseError> {
    assert_eq!(session.lock(), AdvisoryLock::WindowWriter, "only the window writer's session writes reports");
    let mut transaction = session.connection().begin().await?;
    if claim(&mut transaction, cluster).await?.generation() != generation {
        return Err(DatabaseError::OwnerChanged);
    }
    for (group, minute) in complete {
        sqlx::query(
            "INSERT INTO reports.complete_before AS known (group_id, minute) VALUES ($1, $2)
             ON CONFLICT (group_id) DO UPDATE SET minute = greatest(known.minute, excluded.minute)",
        )
        .bind(i32::from(group.0))
        .bind(to_timestamp(minute.start_ms())?)
        .execute(&mut *transaction)
        .await?;
    }
    transaction.commit().await?;
    Ok(())
}

/// Reads how far each group's windows are complete. An absent group has reported nothing yet.
///
/// # Errors
/// `Sql`; `OutOfRange` for a group or a minute that cannot exist.
#[clicktally_proto::boxed]
pub async fn complete_before(database: &Database) -> Result<CompleteBefore, DatabaseError> {
    let rows: Vec<(i32, chrono::DateTime<chrono::Utc>)> =
        sqlx::query_as("SELECT group_id, minute FROM reports.complete_before").fetch_all(database.pool()).await?;
    let group = |id| u16::try_from(id).map(GroupId).map_err(|_| DatabaseError::OutOfRange("group_id"));
    rows.into_iter().map(|(id, minute)| Ok((group(id)?, to_minute(minute)?))).collect()
}
