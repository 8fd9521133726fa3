//! `clicktally watch` follows the logs of an ad server, and sends the click of every line to a cluster.
//!
//! *Reads* logs while other programs write and rotate them. *Writes* `POST /v1/clicks` or the topic `raw_clicks`, how
//! far it has read, and beside each log the rows that are not counted. *Promises*: every line is sent until it is
//! acknowledged, or set aside with its reason. A line that is sent again has the identity that it had before, so the
//! cluster counts it once. *On restart* it goes on behind the last line that it has recorded, also in files that were
//! renamed, copied, replaced or compressed. Where it cannot know whether lines are new, it reports a doubt.
//!
//! A log consists of parts: each rotation begins a new one. The modules follow a line's path: the files of a log are
//! listed, recognised as parts, read, packed into batches, sent, and recorded as read.

pub mod options;
mod pipe;

pub mod head;
pub mod log_names;
pub mod marks;
pub mod opening;
pub mod part_rule;

pub mod positions;

mod listing;

mod comparison;
mod content;
mod origin;
mod recogniser;

mod open_part;
mod watched_logs;

mod aside_expiry;
mod batch;
mod log_door;
mod metrics;
mod sender;
mod set_aside;
mod totals;

mod run;

pub use log_door::LogTarget;
pub use options::WatchOptions;
pub use run::{run, run_until};
pub use totals::WatchTotals;

#[cfg(test)]
mod rotation_tests;
#[cfg(test)]
mod watch_tests;
