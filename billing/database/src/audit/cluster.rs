//! `audit.cluster`: the current and previous clusters that own this database. Append-only.
//!
//! Promises: a cluster that does not own the database writes nothing, also while another one adopts it. Each writing
//! transaction holds a lock of the table that an adoption must wait for.

use clicktally_proto::identity::cluster_id::ClusterId;
use sqlx::PgConnection;

use super::generation::{Generation, Owners};
use crate::connection::Database;
use crate::error::DatabaseError;

/// A request to make `cluster` the owner of the database. `by` and `reason` are stored for the audit trail.
#[derive(Debug, Clone, Copy)]
pub struct Adoption<'a> {
    pub cluster: ClusterId,
    /// The operator who decided on the adoption.
    pub by: &'a str,
    pub reason: &'a str,
}

/// Makes sure, until the transaction ends, that the cluster owns the database. The first cluster with an id becomes the
/// owner of a database that has none. `None` is a cluster without an id yet, which may write only to a database
/// without an owner.
///
/// # Errors
/// `ForeignDatabase`; `Unnamed`; `Sql`.
pub(crate) async fn claim(t: &mut PgConnection, cluster: Option<ClusterId>) -> Result<Owners, DatabaseError> {
    // Lock in a separate statement, so that the next query's snapshot includes any adoption that the lock waited for.
    sqlx::query("LOCK TABLE audit.cluster IN ROW SHARE MODE").execute(&mut *t).await?;
    let mut owners = owners(t).await?;
    if let (None, Some(cluster)) = (owners.newest(), cluster) {
        // Another node may do the same at this moment.
        sqlx::query("INSERT INTO audit.cluster (generation, cluster_id) VALUES (0, $1) ON CONFLICT DO NOTHING")
            .bind(&cluster.0[..])
            .execute(&mut *t)
            .await?;
        owners = self::owners(t).await?;
    }
    match (owners.newest().and_then(|(_, owner)| owner), cluster) {
        (Some(owner), None) => Err(DatabaseError::Unnamed { owner }),
        (Some(owner), Some(cluster)) if owner != cluster => Err(DatabaseError::ForeignDatabase { cluster, owner }),
        _ => Ok(owners),
    }
}

async fn owners(t: &mut PgConnection) -> Result<Owners, DatabaseError> {
    let ids: Vec<Option<Vec<u8>>> =
        sqlx::query_scalar("SELECT cluster_id FROM audit.cluster ORDER BY generation").fetch_all(t).await?;
    Ok(Owners(ids.into_iter().map(|id| ClusterId::from_bytes(&id?)).collect()))
}

/// Fails for a cluster that does not own the database. For duties and commands whose own rows carry no revision.
///
/// # Errors
/// `ForeignDatabase`; `Unnamed`; `Sql`.
#[clicktally_proto::boxed]
pub async fn require_owner(database: &Database, cluster: Option<ClusterId>) -> Result<(), DatabaseError> {
    let mut transaction = database.pool().begin().await?;
    claim(&mut transaction, cluster).await?;
    transaction.commit().await?;
    Ok(())
}

/// Makes the cluster the owner: from now on its revisions are above all that the database holds. Rows, documents and
/// the ledger stay as they are. Returns the former owner, `None` where it had no id.
///
/// The window writer reads its topics again from their beginning, because rows that lost against the former cluster's
/// may be among those that it has read.
///
/// # Errors
/// `Sql`; `OutOfRange` after 32,767 adoptions.
#[clicktally_proto::boxed]
pub async fn adopt_database(database: &Database, adoption: Adoption<'_>) -> Result<Option<ClusterId>, DatabaseError> {
    let mut transaction = database.pool().begin().await?;
    let t = &mut *transaction;
    // Waits for the transactions of all writers. Those that begin later see the new owner.
    sqlx::query("LOCK TABLE audit.cluster IN EXCLUSIVE MODE").execute(&mut *t).await?;
    let former = owners(t).await?.newest();
    if former.is_none() {
        // The rows may be those of a cluster without an id.
        sqlx::query("INSERT INTO audit.cluster (generation) VALUES (0)").execute(&mut *t).await?;
    }
    let generation = former.map_or_else(Generation::default, |(generation, _)| generation).next()?;
    sqlx::query("INSERT INTO audit.cluster (generation, cluster_id, adopted_by, reason) VALUES ($1, $2, $3, $4)")
        .bind(generation.0)
        .bind(&adoption.cluster.0[..])
        .bind(adoption.by)
        .bind(adoption.reason)
        .execute(&mut *t)
        .await?;
    // Reset these tables, because they record the previous cluster's progress.
    sqlx::raw_sql(
        "DELETE FROM reports.sink_progress; DELETE FROM reports.complete_before; DELETE FROM catalog.terms_export;
         UPDATE reports.rolled_up SET before = 'epoch', inherited_before = greatest(before, inherited_before)",
    )
    .execute(&mut *t)
    .await?;
    transaction.commit().await?;
    Ok(former.and_then(|(_, cluster)| cluster))
}
