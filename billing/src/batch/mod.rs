//! The nightly batch: what a day's clicks are, and what they cost, from the archive alone.
//!
//! Reads: exactly the manifest's files that can hold the day's clicks, copies of them or verdicts on them, and the
//! catalogue's terms. Writes: one PostgreSQL transaction that replaces the day's draft results. Promises: the same
//! files and terms give the same rows; what is finalised never changes, a later run writes a memo of the difference.
//! On restart: run it again.

mod bill_hash;
mod cell_block;
mod cell_columns;
mod clicks_sql;
mod counted_day;
mod day_bill;
mod day_cells;
mod day_verdicts;
mod evidence_sql;
mod executors;
mod functions;
mod options;
mod queried_day;
mod row_progress;
mod run;
mod scanned_day;
mod terms_wait;
mod texts;
mod totals;
mod touch_scan;
mod verdict_index;
mod verdicts;
mod verdicts_sql;
mod write_results;

pub(crate) use cell_columns::{mistyped, numbers, texts};
pub(crate) use clicks_sql::{BilledCount, ShardQuery, by_shard};
pub(crate) use counted_day::{CountedDay, CountedFor, UncountedDay};
pub use day_bill::{DayBill, UnbilledDay};
pub(crate) use day_verdicts::DayVerdicts;
pub(crate) use evidence_sql::{Evidence, EvidentClick, FurtherEvidence};
pub use executors::{ExecutorTls, Executors, executor_service};
pub use options::{BatchOptions, Counting};
pub(crate) use queried_day::{query_as_billed, verify_files};
pub use row_progress::RowProgress;
pub(crate) use run::run_for;
pub use run::{BatchSummary, CAMPAIGNS_NAMED_MAX, run};
pub(crate) use scanned_day::scan_day;
pub use terms_wait::{ExportedTerms, exported_terms, wait_until_terms_exported};
pub(crate) use texts::ArrivedTexts;
pub(crate) use touch_scan::TouchScan;
pub(crate) use verdicts::RunFiles;
