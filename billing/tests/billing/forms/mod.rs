//! Invoices and reports in each of their forms, read back by other programs.

mod codes;
mod en16931;
mod focus;
mod generated;
mod pdf_text;
mod samples;
mod tables_and_pdf;
mod totals;
mod typed_table;
mod ubl;
