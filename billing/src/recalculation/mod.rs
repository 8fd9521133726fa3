//! Counts final days again from the archive: after a night has billed them, or after a mistake of the stream.
//!
//! Reads: the archive and the terms, by the rules of the batch. Writes: `reports.ad_minute` and
//! `reports.recalculation`, in one transaction. Promises: readers see the old rows or the new ones, and never some of
//! both. On restart: run it again.

mod differing_rows;
mod incomplete;
mod released;
mod run;

use clicktally_archive::work::Stage;
pub use incomplete::count_incomplete_days;
pub use released::require_released;
pub(crate) use run::recalculate_in;
pub use run::{RecalculationOptions, recalculate};

pub(crate) const STAGES: [Stage; 1] = [Stage::of::<differing_rows::Restate>()];
