//! The archivers of clicks, and the Raft groups that each of them holds. Only advisory locks record this.
//!
//! An archiver has one session. It shares [`AdvisoryLock::Archiver`], and owns that lock's number with each of its
//! groups as a second key. So its groups are free as soon as the session can commit nothing more.

use clicktally_proto::identity::shard_key::GroupId;

use crate::error::DatabaseError;
use crate::locks::{AdvisoryLock, LockSession};

/// The archivers, as one of them sees them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Archivers {
    /// Number of archivers, including this one.
    pub count: u64,
    /// This archiver's position among all archivers, from 0. All archivers see the same order.
    pub rank: u64,
    /// The groups that the others hold.
    pub taken: Vec<GroupId>,
}

/// # Errors
/// `Sql`, also once the session is gone; `OutOfRange`.
#[clicktally_proto::boxed]
pub async fn archivers(session: &mut LockSession) -> Result<Archivers, DatabaseError> {
    let look = sqlx::query_as(
        "SELECT count(*) FILTER (WHERE objsubid = 1), count(*) FILTER (WHERE objsubid = 1 AND pid < pg_backend_pid()),
            coalesce(array_agg(objid::integer) FILTER (WHERE objsubid = 2 AND pid <> pg_backend_pid()), '{}')
         FROM pg_locks JOIN pg_database ON oid = database
         WHERE locktype = 'advisory' AND granted AND datname = current_database()
            AND CASE objsubid WHEN 1 THEN classid::bigint << 32 | objid::bigint ELSE classid::bigint END = $1",
    );
    let (count, rank, taken): (i64, i64, Vec<i32>) =
        look.bind(AdvisoryLock::Archiver as i64).fetch_one(session.connection()).await?;
    Ok(Archivers { count: count.unsigned_abs(), rank: rank.unsigned_abs(), taken: groups_of(taken)? })
}

/// Locks each of the groups that is free, and returns the locked groups in the given order. The session must hold no
/// group yet.
///
/// # Errors
/// `Sql`; `OutOfRange`.
#[clicktally_proto::boxed]
pub async fn try_lock_groups(session: &mut LockSession, groups: &[GroupId]) -> Result<Vec<GroupId>, DatabaseError> {
    assert_eq!(session.lock(), AdvisoryLock::Archiver, "the owner of that lock excludes every archiver");
    let sql =
        "SELECT number FROM unnest($2::integer[]) AS number WHERE pg_try_advisory_lock($1::bigint::integer, number)";
    let numbers: Vec<i32> = groups.iter().map(|group| i32::from(group.0)).collect();
    let locked = sqlx::query_scalar(sql).bind(AdvisoryLock::Archiver as i64).bind(numbers);
    groups_of(locked.fetch_all(session.connection()).await?)
}

/// Frees all groups of the session, which remains an archiver.
///
/// # Errors
/// `Sql`.
#[clicktally_proto::boxed]
pub async fn unlock_groups(session: &mut LockSession) -> Result<(), DatabaseError> {
    let sql = "SELECT pg_advisory_unlock(classid::integer, objid::integer) FROM pg_locks
        WHERE locktype = 'advisory' AND objsubid = 2 AND pid = pg_backend_pid()";
    sqlx::query(sql).execute(session.connection()).await?;
    Ok(())
}

fn groups_of(numbers: Vec<i32>) -> Result<Vec<GroupId>, DatabaseError> {
    let group = |number: i32| u16::try_from(number).map(GroupId).map_err(|_| DatabaseError::OutOfRange("group"));
    numbers.into_iter().map(group).collect()
}
