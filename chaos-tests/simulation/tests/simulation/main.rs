//! Seeds of each tier, and proofs that the simulated log, disk and database behave as the real ones do.
//!
//! The folders test the parts of the simulation, of the chaos suites and of their report.

#![allow(clippy::unwrap_used)] // A test fails by panicking.

mod documents;
mod log_contract;
mod seeds;
mod sink_contract;
mod storage_contract;
mod terms_policy;

mod models;
mod report;
mod suites;
