//! Texts, numbers and times as people and programs write them. Pure.

pub(crate) mod ascii;
pub mod cause;
pub mod cell;
pub mod decimal;
pub mod moment;
pub mod time;
