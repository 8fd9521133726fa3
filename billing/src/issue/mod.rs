//! Numbered invoices: what an advertiser owes for some days, as one document that is sent.
//!
//! *Reads* the final documents of days, and what the batch found besides. *Writes* `billing.issued_invoice`.
//! *Promises*: each final document and each adjustment is on one invoice; a deposit pays at most once; numbers have no
//! gaps; clicks that were found after their invoice are lines of their own days, and a credit note gives back what was
//! billed too much. An invoice is open until it is paid or void.

mod account;
mod amount;
mod balance;
mod close;
mod credits;
mod drafts;
mod evidence;
mod number_marks;
mod numbered;
mod parties;
mod payments;
mod prepaid;
mod preview_page;
mod run;
mod tax;

pub use account::change_account;
pub use amount::written_amount;
pub use balance::{Balance, Transfer};
pub use close::{ClosedRow, Closing, close};
pub(crate) use drafts::late_cause;
pub use drafts::{Draft, Drafts, drafts};
pub use number_marks::{keep_announced_numbers, require_no_lost_invoices};
pub use numbered::{Numbering, OpenAccounts};
pub use parties::{Buyer, InvoiceRules};
pub use payments::{PaidRow, pay, pay_once, set_off, undo_payment};
pub use preview_page::preview_page;
pub use run::{IssuedRow, IssuedRun, LeftOut, issue, preview};
