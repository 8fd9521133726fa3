//! How revisions of two clusters compare. Pure.
//!
//! A revision is an index of its cluster's own log, so a cluster that is founded anew begins at 1 again. PostgreSQL
//! therefore stores a revision behind the generation of its cluster: the number of adoptions before it. One comparison
//! of integers then compares generations first, and revisions of one cluster among themselves. Every query, index and
//! upsert that compares revisions stays as it is. The first cluster has generation 0, so what it stored is unchanged.

use clicktally_proto::identity::cluster_id::ClusterId;

use crate::error::DatabaseError;

/// Number of bits of a stored revision that hold the Raft log index. At a million entries a second they last over eight
/// years.
const REVISION_BITS: u32 = 48;
/// Revisions are below this.
pub const REVISION_END: u64 = 1 << REVISION_BITS;

const _: () = assert!((i16::MAX as i64) << REVISION_BITS > 0, "every generation fits a bigint above its revisions");

/// The place of a cluster among those that have owned a database.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Generation(pub(crate) i16);

impl Generation {
    /// The cluster that a stored revision comes from.
    pub fn of(stored: i64) -> Generation {
        Generation(i16::try_from(stored >> REVISION_BITS).unwrap_or_default())
    }

    /// # Errors
    /// `OutOfRange` for a revision that no log reaches.
    pub fn store(self, revision: u64) -> Result<i64, DatabaseError> {
        if revision >= REVISION_END {
            return Err(DatabaseError::OutOfRange("revision"));
        }
        Ok(i64::from(self.0) << REVISION_BITS | revision.cast_signed())
    }

    /// The revision as its cluster counts it; `None` for one of another cluster.
    pub fn revision(self, stored: i64) -> Option<u64> {
        (Generation::of(stored) == self).then(|| stored.cast_unsigned() % REVISION_END)
    }

    /// The generation of the next owner.
    ///
    /// # Errors
    /// `OutOfRange` after the last one.
    pub fn next(self) -> Result<Generation, DatabaseError> {
        self.0.checked_add(1).map(Generation).ok_or(DatabaseError::OutOfRange("generation"))
    }
}

/// The clusters that have owned a database, oldest first. `None`: one of a build that gave no ids.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Owners(pub Vec<Option<ClusterId>>);

impl Owners {
    /// The present owner, with its generation; `None` for a database that no cluster has claimed.
    pub fn newest(&self) -> Option<(Generation, Option<ClusterId>)> {
        let (at, cluster) = self.0.iter().enumerate().next_back()?;
        Some((Generation(i16::try_from(at).unwrap_or(i16::MAX)), *cluster))
    }

    /// The generation of what is written now.
    pub fn generation(&self) -> Generation {
        self.newest().map_or_else(Generation::default, |(generation, _)| generation)
    }

    /// The generation of a row that names this cluster. A row that names none is of a build that gave no ids, and those
    /// were here first. `None` for a cluster that has never owned the database.
    pub fn generation_of(&self, cluster: Option<ClusterId>) -> Option<Generation> {
        if cluster.is_none() {
            return Some(Generation::default());
        }
        let at = self.0.iter().rposition(|owner| *owner == cluster)?;
        i16::try_from(at).ok().map(Generation)
    }
}
