//! The rows by ad that have a copy in the archive (docs/decisions/094-cold-days.md).
//!
//! ```text
//! in PostgreSQL ──tasks, or copy──▶ in both ──cool──▶ cold: only files answer ──tasks──▶ cold
//!       │                              ▲───────load───────┘   ▲
//!       └──────────each hour, with `postgres_hours`───────────┘
//! ```
//!
//! *Promises*: each move is one transaction, so every snapshot has each row of a day exactly once. Rows that PostgreSQL
//! still has of a cold time count for nothing, except late clicks. *On restart*: a file without a row is deleted with the
//! next copy of its day.

mod kinds;

mod ad_row;
mod writer;

mod files;

mod held;
mod hours;
mod late_clicks;
mod lost;
mod quarter_sums;
mod tables;

mod moves;

mod schedule;

pub use ad_row::{AdRow, Labels};
pub(super) use files::remove_files;
pub(crate) use files::{CountsRow, Selection, cold_days, cold_spans, lend};
pub use files::{current_files, files_of_day};
pub use held::{DaySource, HeldDays};
pub(super) use hours::{HourFiles, Summing, add_partitions, summing_of};
pub use kinds::Kind;
pub(super) use kinds::SUMS_FOLDER;
pub(crate) use kinds::copied_tables;
pub(super) use late_clicks::move_late_clicks;
pub use late_clicks::{LateClicks, LateRecord, late_records};
pub use lost::{REPAIRED_BY, note_files_found, note_lost_files, note_unreadable};
pub(super) use moves::remove_unlisted;
pub use schedule::{IncompleteDay, Move, forget_incomplete, incomplete_days, make_move, next_move};
pub(super) use tables::{delete_rows, load_tables};
pub(super) use writer::FileWriter;
pub(crate) use writer::list_files;
pub use writer::{FileRows, ReportFile};
