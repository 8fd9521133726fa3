//! Finished days whose rows by ad have a copy in the archive (docs/decisions/094-cold-days.md).
//!
//! ```text
//! in PostgreSQL ──copy──▶ in both ──cool──▶ cold: only in the archive
//!        ◀──any change───┘      ◀───warm───┘
//! ```
//!
//! *Promises*: each move is one transaction, so every snapshot has each row of a day exactly once. Only a day that is in
//! PostgreSQL changes. *On restart*: a file without a row is deleted with the next copy of its day.

mod kinds;

mod files;

mod quarter_sums;

mod moves;

mod schedule;

pub use files::current_files;
pub(crate) use files::{CountsRow, Selection, cold_days, lend};
pub(crate) use kinds::{Kind, copied_tables};
pub(super) use moves::forget_lost;
pub use moves::{WarmDays, note_lost_files, warm};
pub use schedule::{IncompleteDay, Move, count_cold, forget_incomplete, incomplete_days, make_move, next_move};
