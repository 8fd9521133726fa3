//! The client that never makes an ad's request wait. The packages for Python and Node.js have the same parts.

mod budgets;
mod client;
mod nodes;
mod report;
mod sender;

pub use client::{Client, Options};
pub use report::{Report, ReportKind, Subject};
