//! The rules by which the demo and the benchmarks compute their figures.

mod demo_verdict;
mod failover_probe;
mod failover_report;
mod freshness_report;
mod request_cost_load;
