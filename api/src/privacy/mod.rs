//! The rights of people to their data: erasures, opt-outs and exports.

pub mod erasures;
pub mod exports;
