//! The marks of invalid clicks, as capture sets them and as routes and tables show them.
//!
//! The rules that judge clicks are in `clicktally-fraud`, so a change of a rule rebuilds neither routes nor SQL.

pub mod mode;
pub mod reason;

pub mod evidence;
pub mod lists;
pub mod sender;

pub mod tally;
