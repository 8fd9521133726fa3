//! The forms in which invoices are sent: a PDF for people, UBL for the buyer's bookkeeping, FOCUS for its cost reports,
//! and a plain table. All of them show the same amounts, which [`totals`] alone rounds.
//!
//! *Reads* an [`Invoice`]. *Promises*: the lines and adjustments of a document sum to its total, in every form, to the smallest unit of
//! its currency; the same invoice gives the same bytes, in a PDF as long as the fonts are the same.

pub mod codes;
mod credited;
pub mod invoice;
pub mod totals;

pub mod focus;
pub mod lines_csv;
pub mod pdf;
pub mod ubl;

mod item;
mod table;
pub mod typed_table;
mod xml;

pub use credited::Credited;
pub use invoice::{
    Adjustment, Clicks, Evidence, Invoice, InvoiceKind, Line, LogRange, Party, Payment, TaxCategory, TaxRule,
};
pub use table::text as spreadsheet_text;
pub use totals::{Totals, TotalsError};
