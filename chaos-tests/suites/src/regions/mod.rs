//! The suite `regions`. It has a run of its own, because heartbeats never let its log rest, and its faults make clicks
//! late.

mod link;
mod two_regions;

mod promises;

mod faults;

mod run;

pub use run::run;
