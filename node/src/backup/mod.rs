//! Backups of what the archive does not hold: PostgreSQL, replicated state and keys (docs/operating/backup.md).
//!
//! A restore needs no cluster. It loads PostgreSQL, replays the archive on top of each group's state, and leaves the
//! results in the archive as seeds. The founders of the new cluster begin with them.

pub mod folder;
mod keys;
mod series;

mod take;

mod catalogue;
mod catch_up;
mod restore;
mod seeds;

pub use folder::local;
pub use restore::{Restored, Scope, check, restore};
pub use seeds::plant_seeds;
pub use series::{Series, archive_copy_in, copy_archive, copy_privacy_requests};
pub use take::{Included, Taken, take};
