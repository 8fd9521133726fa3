//! A node as a process: the member of the cluster on a real clock, disk, network and log, with its HTTP ports.

mod auto_join;
mod cluster_link;
mod cluster_node;
mod http_ports;
mod member_config;
mod open_log;
mod outage;
mod raft_threads;
mod services_watch;
mod startup;

pub use cluster_node::{ClusterNode, READY_LINE};
pub use outage::TRACKERS_LINE;
