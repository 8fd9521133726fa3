//! `make bench-budget` and `make bench-capture`: what a request costs and how long it takes, in each of its forms,
//! beside other servers in the same run.
//!
//! This is a measurement, not a test: it does not fail because a machine is slow.

mod budget;
mod capture;
mod load;
mod measure;
mod report;
mod servers;

pub use budget::budget_costs;
pub use capture::capture_costs;
pub use measure::CostOptions;
pub use report::{Cost, table};
pub use servers::bare_server;
