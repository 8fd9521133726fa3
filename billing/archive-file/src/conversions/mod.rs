//! Conversions: their files, and which of their records count.

mod file;
mod in_force;

pub use file::{conversion_schema, conversions_in, encode_conversions};
pub use in_force::{ConversionsInForce, DayConversions};
