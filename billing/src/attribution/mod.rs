//! Attribution: which clicks earned the conversions of a day.
//!
//! *Reads* the archived conversions, and the clicks and verdicts of each day's newest billing run. *Writes* files of
//! touches and of results, and one transaction for each day in `billing.attribution_*`. *Promises*: no conversion
//! reaches the coordinator; no task has all paths of a large advertiser; the same inputs give the same rows;
//! a revision grows only when the rows change; no path crosses advertisers; the ledger is never touched.
//! *On restart*: run it again.

mod touch_file;
mod touch_files;
mod write_touches;

pub mod paths;
mod records;
mod sums;

mod conversions;
mod search;

mod join;

mod outline;
mod overflow;
mod shares;

mod result_rows;

mod credits;

mod run;
mod weekly;

use clicktally_archive::work::Stage;
pub use run::{AttributedDay, AttributionOptions, attribute, is_closed};
pub(crate) use touch_file::TouchFile;
pub use touch_files::remove_outdated_touches;
pub(crate) use write_touches::{ByClick, TOUCHES, TouchPlan};

pub(crate) const STAGES: [Stage; 12] = [
    Stage::of::<write_touches::ByClick>(),
    Stage::of::<write_touches::ByUser>(),
    Stage::of::<conversions::Read>(),
    Stage::of::<conversions::Events>(),
    Stage::of::<search::Named>(),
    Stage::of::<search::Visitors>(),
    Stage::of::<join::Join>(),
    Stage::of::<sums::Gather>(),
    Stage::of::<shares::Shares>(),
    Stage::of::<overflow::Order>(),
    Stage::of::<overflow::Overflow>(),
    Stage::of::<credits::Credits>(),
];
