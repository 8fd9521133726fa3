//! Billing by itself, every night: the review for fraud, the batch, its reconciliation, final books and their proofs.
//!
//! *Reads* the schedule, and which days have clicks that no final run has. *Writes* what the commands of `clicktally
//! billing` write, and one row a night (`billing.night`). *Promises*: a night that was missed or broke off is made up
//! for; a day that needs an operator holds up no other one. Invoices are issued by an operator.

mod inputs;
mod night;
mod outlook;
mod plan;
mod schedule;

pub use inputs::wait_for_inputs;
pub use night::{Nightly, run_night};
pub use outlook::remaining_ms;
pub use schedule::{NotASchedule, Schedule};
