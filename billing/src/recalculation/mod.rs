//! Restates the reports of final days: after a night has billed them, or after a mistake of the stream.
//!
//! Reads: the archive and the terms, by the rules of the batch; the files of the day's reports; its final documents.
//! Writes: new files by ad, in tasks, and then their list and the sums by campaign in one transaction. Promises: readers
//! see the old rows or the new ones, and never some of both. A row that is the same keeps its revision, and one that
//! changes gets a higher one. On a billed day, the rows of a campaign sum at every level to its final documents. On
//! restart: run it again.
//!
//! In data-path order.

mod join;

mod allocation;
mod restate;

mod ads;
mod sums;

mod day;
mod released;
mod replace;
mod run;

mod incomplete;

use clicktally_archive::work::Stage;

pub use allocation::allocate;
pub(crate) use incomplete::repair_reports;
pub use incomplete::{NodeRetention, count_incomplete_days, countable_days};
pub use released::require_released;
pub use run::{RecalculationOptions, recalculate, show_amounts};
pub(crate) use run::{recalculate_in, show_amounts_in};

pub(crate) const STAGES: [Stage; 4] = [
    Stage::of::<restate::Spend>(),
    Stage::of::<restate::Restate>(),
    Stage::of::<sums::Sums>(),
    Stage::of::<ads::Ads>(),
];
