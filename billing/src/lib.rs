//! What is owed, and the bytes that prove it: the nightly batch over the archive, the ledger, invoices,
//! and the reconciliation of the batch with the stream.
//!
//! An independent codebase on purpose: it shares definitions with the stream (the record schema, the partitioner,
//! money) and none of its counting code, so that their agreement means something. It decides; `clicktally_database`
//! has the SQL.
//!
//! In data-path order.

pub mod error;
mod off_thread;
mod period;

pub mod engines;
mod publisher_sums;
mod report_rows;

pub mod batch;
pub mod bill;
pub mod hand_over;
pub mod invoice;
pub mod issue;
pub mod ledger;
pub mod proofs;

pub mod publishers;
pub mod recalculation;
pub mod reconcile;

pub mod deferral;
pub mod nights;

pub mod attribution;
pub mod repricing;

mod stages;

pub mod search;
pub mod trace;

pub use clicktally_database::Day;
pub use error::BillingError;
pub use period::{NotAPeriod, Period};
pub use stages::stages;
