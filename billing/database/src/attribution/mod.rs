//! The results of attribution: files by ad in the archive, and sums by campaign in `billing.attribution_*`.
//!
//! *Promises*: one transaction switches a day's files and rows. For each advertiser and day, the tables of credits have
//! either the rows by ad or their sums by campaign, so a sum over a table is always right.

mod rows;

mod files;

mod replace;

pub use files::{AttributionFile, Tuples, current_files, forget_lost_files, kept_files};
pub(crate) use files::{days_in_files, lend_credits, read_rows};
pub use replace::{NewAttribution, each_stored_tuple, fill_tables, replace_attribution, stored_result};
pub use rows::{ALL_ADS, ALL_GOALS, CreditRow, PathRow, RowKind, TotalRow, without_goal_key};
