//! The data quality of each source: completeness, validity, timeliness, duplicates and identity. No I/O, no clock.
//!
//! Capture notes the [`findings`] of each request in the node's [`tally`]. A job adds the tally to PostgreSQL, and
//! [`ratios`] turns the sums of all nodes into what people see. No count and no bill depends on any of it.

pub mod doubt;
pub mod findings;
mod shared_ids;
pub mod tally;

pub mod ratios;
