//! What is owed, and the bytes that prove it: the archive of the raw log, the nightly batch over it, the ledger,
//! invoices, and the reconciliation of the batch with the stream.
//!
//! An independent codebase on purpose: it shares definitions with the stream (the record schema, the partitioner,
//! money) and none of its counting code, so that their agreement means something. It decides; `clicktally_database`
//! has the SQL.
//!
//! In data-path order.

pub mod error;
pub mod metrics;
mod off_thread;
mod period;

pub mod archive;
mod archive_session;

pub mod batch;
pub mod bill;
mod block_file;
mod hidden_rows;
pub mod invoice;
pub mod issue;
pub mod ledger;
pub mod privacy_requests;
pub mod proofs;

pub mod recalculation;
pub mod reconcile;

pub mod conversions;
pub mod fraud;
pub mod nights;

pub mod attribution;
pub mod repricing;

pub mod ad_hoc;
pub mod listed_clicks;
pub mod search;
pub mod trace;

pub use clicktally_database::Day;
pub use error::BillingError;
pub use period::{NotAPeriod, Period};
