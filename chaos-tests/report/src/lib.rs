//! What a chaos run did and found, and its forms for people and for programs.
//!
//! A run fills a [`RunRecord`]. Everything else is computed from it, so a report can be made again years later.

pub mod fault_kind;
pub mod record;

pub mod game_day;

pub mod outcome;
pub mod percentiles;

mod intervals;

pub mod figures;
pub mod markup;

pub mod files;
pub mod junit;
pub mod page;
pub mod summary;

pub use fault_kind::{FaultKind, FaultTarget};
pub use figures::grouped;
pub use files::{ReportError, read_record, write_report};
pub use game_day::GameDay;
pub use outcome::{Outcome, Tally};
pub use percentiles::Percentiles;
pub use record::{
    BudgetAnswers, BudgetLimit, ClusterRecord, FaultOutcome, FaultRecord, Finding, NotTested, Ownership, RecoveryGoal,
    RunRecord, Sample, Verdict,
};
pub use summary::summary;
