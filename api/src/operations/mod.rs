//! What an orchestrator and Prometheus ask of a node: liveness, readiness, metrics.

pub mod cluster_metrics;
pub mod health;
mod member_metrics;
pub mod metrics_page;
mod process_metrics;
mod region_metrics;
pub mod source_quality;
mod zero_series;
