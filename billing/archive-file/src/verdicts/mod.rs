//! Verdicts on clicks: their files, and which of them count.

mod encode;
mod in_force;

pub use encode::{encode_nightly_verdicts, encode_verdicts, verdict_batch, verdict_schema};
pub use in_force::Verdicts;
