//! Impressions, as counts by campaign, ad, hour and publisher (docs/decisions/097-impressions-and-publishers.md).
//!
//! ```text
//! batch ──▶ file in the archive ──▶ sums in PostgreSQL ──▶ files of older hours, by ad
//!                 └──▶ tasks: files by publisher     ▲
//! import ──▶ what its source has imported ──change───┘
//! ```
//!
//! *Promises*: a batch is in the archive before it is acknowledged, and is summed once. Every snapshot has each count by
//! ad either in PostgreSQL or in a listed file. *On restart*: an unsummed batch is still due, and a file without a row
//! gets one.
//!
//! In data-path order.

mod counts;

mod batches;
mod replacement;

mod import;
mod sums;

mod report;

pub use batches::{
    BATCHES_KEPT_DAYS, Batch, Stored, delete_old_batches, read_batch, relist_batches, store_batch, stored_batch,
};
pub use counts::{CountKey, CountRow, Counts, hour_of};
pub use import::{Import, import_impressions};
pub use replacement::{ImportedCount, Lowering, Replacement, Uncovered};
pub use report::{ImpressionRows, daily_counts, has_impressions, impression_rows};
pub(super) use report::{days_in_files, lend_impressions};
pub(super) use sums::begin_change;
pub use sums::{has_unsummed_batches, sum_batches};
