//! Whole clusters of real processes on real Kafka and real PostgreSQL. One program, so that it links once. On two
//! cores three trials run at once.
//!
//! A trial's verdict must not depend on the speed of the machine. So a trial makes its condition happen:
//!
//! * it waits for what it has to see (`eventually`), and its load goes on until then (`TrialLoad`);
//! * it stops a process, holds a shard (`CLICKTALLY_HOLD`), or gives a lease that cannot run out;
//! * it sizes a backlog by what the product charges for it, not by how fast it is read.
//!
//! `HANG_MAX` bounds every wait, and no assertion compares times. `make trial NAME=… BESIDE=1` repeats a trial beside
//! busy loops.

#![allow(clippy::unwrap_used)] // A test fails by panicking.

mod access;
mod alerts;
mod anomalies;
mod anomaly_pass;
mod attacks;
mod attribution;
mod backup;
mod broken_links;
mod budget_leases;
mod chaos_suites;
mod clear_errors;
mod clients;
mod collisions;
mod consent;
mod conversions;
mod credit_limit;
mod credits;
mod demo;
mod deployment;
mod doctor;
mod dsp_feed;
mod elasticity;
mod embedded;
mod event_time;
mod executors;
mod fail_points;
mod feed;
mod filters;
mod foreign_producers;
mod founded_anew;
mod full_disk;
mod generated_clients;
mod groups;
mod halted_parts;
mod hot_key;
mod impression_exports;
mod invalid_clicks;
mod invoice_forms;
mod journey;
mod lease_history;
mod load_generator;
mod log_repair;
mod log_topics;
mod log_watcher;
mod manual;
mod membership;
mod memory_budget;
mod night;
mod node_faults;
mod older_copy;
mod one_machine;
mod one_machine_faults;
mod overload;
mod overtaken_shard;
mod owners;
mod page_walk;
mod peer_tls;
mod planted_bug;
mod playback;
mod privacy;
mod programs;
mod quality;
mod real_log;
mod releases;
mod replay;
mod replicas_alike;
mod reports;
mod rules;
mod sample_month;
mod scoring;
mod service_faults;
mod shared_cluster;
mod signed_links;
mod signed_prices;
mod silent_services;
mod small_disk;
mod snapshot_install;
mod spool;
mod text_ids;
mod torn_reads;
mod trace;
mod unwritten_windows;
mod up;
mod upgrades;
mod users_and_costs;
mod valid_invoices;
mod voters;
mod webhooks;
mod window_expiry;
mod year;
