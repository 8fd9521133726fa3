//! The rules of the billing crates, with a folder for each crate. No test here needs a service.
#![allow(clippy::unwrap_used)] // A test fails by panicking.

mod archive;
mod ballista;
mod billing;
mod database;
mod forms;
mod fraud;
mod privacy;
mod sql;
