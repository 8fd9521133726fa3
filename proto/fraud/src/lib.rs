//! Finds invalid clicks: within seconds (`scorer`), and in the review of a whole day (`review`).
//!
//! This crate does no I/O and reads no clock. The modules are in data-path order.

pub use clicktally_fraud_marks::{evidence, lists, reason, sender};

pub mod settings;
pub mod sighting;

pub mod features;
pub mod model;
mod seen;

pub mod finding;
pub mod judges;
pub mod tally;

mod floods;
mod risks;
mod rules;

pub mod erased;
pub mod intake;
pub mod review;
pub mod scorer;

pub mod evaluation;
pub mod traffic;

#[cfg(test)]
mod tests;
