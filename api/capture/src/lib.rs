//! The one gate of every click: which clicks are accepted, what is filled in, and how they are packed for Kafka.
//!
//! Every way in calls [`gate::Gate::admit`], so a click has the same identity and fate by any of them.

pub mod limits;
pub mod source_name;

pub mod batch;
pub mod gate;
pub mod local_gate;
pub mod origin;

pub mod arrival;
pub mod click_fields;
pub mod signatures;

pub mod enrichment;
pub mod inline_rules;

pub mod pack_wait;
pub mod records;

pub mod json_scalar;
pub mod problem_kind;
