//! `clicktally chaos`: breaks a cluster on purpose, and finds out whether every click and every budget survived.
//!
//! In the order of a run: bring up, drive, break, wait, recount, check. The live trials share the harness.

pub mod broker_link;
pub mod cluster;
pub mod database_link;
pub mod faketime;
pub mod newcomer;
pub mod node_process;
pub mod peer_links;
mod service_proxy;
pub mod services;

pub mod cluster_client;
mod cluster_options;
pub mod eventually;
pub mod executor;

pub mod sent;
pub mod sick_executors;
pub mod stream_rows;
pub mod trial_load;

pub mod database;
pub mod oracle;

pub mod checks;
pub mod click_audit;

pub mod books;
pub mod silence;

pub mod allowance;
pub mod goals;
pub mod recovery;

pub mod schedule;
pub mod suite;

pub mod other_cluster;
pub mod own_cluster;
pub mod traffic;

pub mod faults;

pub mod budget_watch;
pub mod lease_watch;
pub mod observer;
pub mod report_watch;
pub mod terms_watch;
pub mod workload;

pub mod invoices;
pub mod timeline;
pub mod verdicts;

pub mod run;

pub mod game_day;
pub mod pieces;
pub mod regions;

pub mod cli;
