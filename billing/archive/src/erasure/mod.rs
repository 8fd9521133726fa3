//! Erases personal data from the archive, by subject or by age (docs/decisions/090-erasure-by-rewrite.md).
//!
//! *Reads* the index of people, and the files that may hold a subject, as tasks. *Writes*: 1. a file's successor; 2. its
//! row; 3. once the readers of that time have ended, it deletes all orphans, among them the files that were rewritten.
//! *Promises*: no count, bill or proof changes. *On restart*: repeat it. A file that has its successor is not read again.

mod search;

mod rewrite;

mod passes;

pub use passes::{Erased, Matches, Periods, count_matches, erase, expire, index_people, mark_expired, tally};

use crate::work::Stage;

pub const STAGES: [Stage; 2] = [Stage::of::<search::Search>(), Stage::of::<rewrite::Rewrite>()];
