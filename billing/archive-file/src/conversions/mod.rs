//! Conversions: their files, and which of their records count.

mod file;
mod in_force;

pub use file::{conversion_batch, conversion_schema, encode_conversions};
pub use in_force::{ConversionsInForce, DayConversions};
