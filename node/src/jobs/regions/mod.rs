//! Follows how far each region's clicks have reached the primary.

pub mod expected;
pub mod heartbeats;
pub mod progress;
