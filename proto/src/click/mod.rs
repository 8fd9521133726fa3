//! The click: its record, its packed form in columns, the form that counting reads, and the validity rules.
//!
//! In dependency order: `encode` writes with `columns`; `view` reads with `row`, `found_columns` and `json_click`; all
//! know `record`. `borrowed`, `record_texts` and `set_aside` are on top of them.

pub mod record;

mod column_values;
mod columns;
pub mod encode;
mod id_texts;

mod fields;
mod found_columns;
pub mod json_click;
pub mod json_object;
pub mod malformed;
mod record_ids;
mod row;
pub mod view;

pub mod borrowed;
pub mod record_texts;
pub mod robots;
pub mod set_aside;

pub mod agent_rules;
pub mod consent;
pub mod dropped_fields;
pub mod invalid_traffic;
pub mod known_agents;
pub mod publisher;
pub mod shared_id;
pub mod unusable;

pub mod click_rule;
