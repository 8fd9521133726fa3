//! Conversions: their files, and which of their records count.

mod file;
mod in_force;

pub use file::{conversion_batch, conversion_schema, each_conversion, encode_conversions};
pub use in_force::{COPIES_WITHIN_MS, ConversionsInForce, LoggedConversion, put_value, take_value};
