//! Money and its proof: invoices, the nights in which they come about, and where the stream and the batch differ.
//!
//! *Reads* the batch's tables in PostgreSQL. *Writes* nothing.

pub mod evidence;
mod forms;
pub mod invoices;
pub mod reconciliation;
pub mod runs;
