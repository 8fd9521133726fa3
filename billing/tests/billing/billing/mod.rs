//! The batch, the ledger, invoices and reconciliation.

mod allocation;
mod attribution_closing;
mod attribution_paths;
mod audit_sample;
mod bill;
mod bill_hash;
mod deferral;
mod invoice_documents;
mod invoice_readiness;
mod issue;
mod key_file;
mod ledger;
mod night_outlook;
mod night_schedule;
mod period;
mod reconcile;
mod terms_wait;
mod trace_outcomes;
mod verdict_index;
