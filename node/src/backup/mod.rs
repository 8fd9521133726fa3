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
mod settings;

pub use folder::local;
pub use restore::{Restored, Scope, check, check_archive_copy, restore};
pub use seeds::plant_seeds;
pub use series::{Series, archive_copy_beside, archive_copy_in, copy_lasting_files};
pub use take::{Included, Taken, note_failure, take};
