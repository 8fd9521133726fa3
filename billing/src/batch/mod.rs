//! The nightly batch: what a day's clicks are, and what they cost, from the archive alone.
//!
//! Reads: exactly the manifest's files that can hold the day's clicks, copies of them or verdicts on them, and the
//! catalogue's terms. Writes: one PostgreSQL transaction that replaces the day's draft results. Promises: the same
//! files and terms give the same rows; what is finalised never changes, a later run writes a memo of the difference.
//! On restart: run it again.

mod bill_hash;
mod by_campaign;
mod count;
mod day_bill;
mod day_clicks;
mod imports;
mod options;
mod paid_clicks;
mod priced_day;
mod queried_day;
mod run;
mod terms_wait;
mod verdicts;
mod write_results;

pub use bill_hash::bill_hash;
pub(crate) use by_campaign::ByCampaign;
use clicktally_archive::work::Stage;
pub(crate) use count::{Count, CountedDay};
pub use day_bill::{DayBill, UnbilledDay};
pub(crate) use day_clicks::{DayClicks, OWN_INPUT, each_copy, each_id};
pub use imports::price_imports;
pub use options::{BatchOptions, Counting};
pub(crate) use paid_clicks::{Cuts, paid_records};
pub(crate) use queried_day::{arrived_texts, query_as_billed, verify_files};
pub use run::{BatchSummary, CAMPAIGNS_NAMED_MAX, run, run_in};
pub use terms_wait::{ExportedTerms, exported_terms, wait_until_terms_exported};
pub(crate) use verdicts::{RunFiles, by_shard};

pub(crate) const STAGES: [Stage; 5] = [
    Stage::of::<count::Count>(),
    Stage::of::<imports::CountImported>(),
    Stage::of::<count::Merge>(),
    Stage::of::<priced_day::Price>(),
    Stage::of::<paid_clicks::Ties>(),
];
