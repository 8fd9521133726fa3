//! Money and its proof: invoices, the nights in which they come about, and where the stream and the batch differ.
//!
//! *Reads* the batch's tables in PostgreSQL, and for a proof the archive. *Writes* payments, deposits, adjustments,
//! invoices and kept proofs, through the node's ports.

pub mod account;
pub mod adjustments;
pub mod deposits;
pub mod evidence;
mod forms;
pub mod invoices;
pub mod issue;
pub mod payments;
pub mod preview;
pub mod proofs;
pub mod reconciliation;
pub mod runs;
pub mod statement;
pub mod unknown_campaigns;
