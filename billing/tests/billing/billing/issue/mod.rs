//! Numbered invoices, and their payments.

mod amount;
mod balance;
pub(super) mod drafts;
mod evidence;
mod numbered;
mod parties;
mod tax;
