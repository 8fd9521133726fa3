//! The one gate of every click: which clicks are accepted, what is filled in, and how they are packed for Kafka.
//!
//! The HTTP interface and the log watcher both use it, so a click has the same identity and fate by either way.

pub mod limits;
pub mod source_name;

pub mod arrival;
pub mod click_fields;
pub mod enrichment;
pub mod pack_wait;
pub mod records;

pub mod json_scalar;
pub mod problem_kind;
