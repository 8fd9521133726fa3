//! The programs that send clicks to a cluster: the log watcher and the load generator, with the readers of users' files.

pub mod foreign_log;

pub mod load;
pub mod watch;

mod capture_client;
#[cfg(test)]
mod fake_capture;
pub mod id_form;
pub mod token;
mod told_once;

pub mod bar_style;
pub mod terminal;
