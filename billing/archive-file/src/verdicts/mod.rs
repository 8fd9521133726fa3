//! Verdicts on clicks: their files, and which of them count.

mod encode;
mod in_force;
mod ranked;

pub use encode::{encode_verdicts, verdict_schema};
pub use in_force::Verdicts;
pub use ranked::{RankedVerdict, ranked_verdicts};
