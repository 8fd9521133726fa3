//! `make bench-budget`, `make bench-capture` and `make bench-serve`: what a request costs and how long it takes, in
//! each of its forms, beside other servers in the same run.
//!
//! This is a measurement, not a test: it does not fail because a machine is slow.

mod budget;
mod capture;
mod dsp;
mod impressions;
pub mod load;
mod measure;
mod month;
mod report;
mod serve;
mod servers;

pub use budget::budget_costs;
pub use capture::capture_costs;
pub use dsp::feed_ratios;
pub use measure::CostOptions;
pub use report::{Cost, table};
pub use serve::{Served, serve_costs, serve_table};
pub use servers::bare_server;
