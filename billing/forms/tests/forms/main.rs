//! Invoices and reports in each of their forms, read back by other programs.

#![allow(clippy::unwrap_used)] // A test fails by panicking.

mod en16931;
mod generated;
mod pdf_text;
mod tables_and_pdf;
