//! Spikes and drops in the clicks of campaigns, sources and the cluster.

pub mod list_anomalies;
