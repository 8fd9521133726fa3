//! What a handler takes from a request: body, path, query, page and range. Each refusal becomes a problem.

pub mod body_bytes;
pub(crate) mod idempotency;
pub(crate) mod json_fields;
pub mod json_items;
pub mod page;
pub(crate) mod pasted_query;
pub mod path_text;
pub mod query;
pub mod range;
pub(crate) mod trace_context;
