//! The project as a whole: its layers, its manual, and what its releases offer.

#![allow(clippy::unwrap_used)] // A test fails by panicking.

mod anomaly_scan;
mod attribution_paths;
mod command_line;
mod compatibility;
mod documents;
mod examples;
mod fraud_history;
mod installations;
mod layering;
mod project;
