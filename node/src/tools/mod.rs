//! Verbs of the binary that are not a cluster member: the load generator, the log watcher, the bench, imports, and a
//! whole local system.

pub(crate) mod bar_style;
pub mod bench;
mod capture_client;
#[cfg(test)]
mod fake_capture;
pub mod foreign_log;
pub mod id_form;
pub mod import;
pub mod load;
pub mod local_certificates;
pub mod quarantine;
pub mod token;
pub mod up;
pub mod watch;
