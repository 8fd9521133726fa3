//! What a handler takes from a request: body, path and query. Each refuses with a problem, never with a plain text.

pub mod body_bytes;
pub(crate) mod idempotency;
pub mod json_items;
pub mod path_text;
pub mod query;
pub(crate) mod trace_context;
