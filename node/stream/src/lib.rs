//! The exactly-once stream of one member: shards, the sink, budgets and their credits, scorers, and placement.
//!
//! It reaches the world through the seams of [`cluster::member::Seams`], so the simulation runs this same code. The
//! modules are in data-path order.

pub mod log_clock;

pub mod shard;
pub mod sink;

pub mod budget;
pub mod scoring;
pub mod verdicts;

pub mod cluster;

pub mod replay;

#[cfg(test)]
mod tests;
