//! Automatic billing every night: the review for fraud, the batch, its reconciliation, finalisation and proofs.
//!
//! *Reads* the schedule, and which days have clicks that no final run has. *Writes* what the commands of
//! `clicktally billing` write, and one row per nightly run (`billing.night`). *Promises*: a run that was missed or
//! interrupted is made up for; a day that needs an operator blocks no other day. Invoices are issued by an operator.

mod inputs;
mod night;
mod outlook;
mod plan;
mod schedule;

pub use inputs::{wait_for_inputs, wait_until_due_days_known};
pub use night::{Nightly, close_days, run_night};
pub use outlook::remaining_ms;
pub use schedule::{NotASchedule, Schedule};
