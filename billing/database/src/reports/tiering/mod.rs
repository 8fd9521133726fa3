//! Moves rows between PostgreSQL and files (docs/decisions/094-cold-days.md).
//!
//! ```text
//! in PostgreSQL ──tasks, or copy──▶ in both ──cool──▶ cold: only files answer ──tasks──▶ cold
//!       │                              ▲───────load───────┘   ▲
//!       └──────────each hour, with `postgres_hours`───────────┘
//! ```
//!
//! *Promises*: each move is one transaction, so every snapshot has each row of a day exactly once. Readers ignore any
//! rows of a cold period that remain in PostgreSQL, except late clicks.

mod held;
mod hour_files;
mod hours;
mod impressions;
mod late_clicks;
mod minute_sums;
mod quarter_sums;
mod tables;

mod moves;

mod schedule;

pub use held::{DaySource, HeldDays};
pub(crate) use hour_files::file_hour;
pub(crate) use hours::{Summing, add_partitions, summing_of};
pub use impressions::{cool_impressions, delete_expired_impressions};
pub(crate) use late_clicks::move_late_clicks;
pub use late_clicks::{LateClicks, LateRecord, late_records};
pub(crate) use moves::remove_unlisted;
pub use schedule::{IncompleteDay, Move, forget_incomplete, incomplete_days, make_move, next_move};
pub(crate) use tables::{delete_rows, load_tables};
