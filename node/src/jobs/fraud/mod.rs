//! Scores clicks for fraud within seconds. The nightly review is part of billing.

mod scoring;
mod scoring_watch;

pub use scoring::ScoringJobs;
pub(super) use scoring_watch::register_metrics;
