//! A person's rights: erasures, opt-outs and exports.

mod export;
mod intake;

pub use export::*;
pub use intake::*;
