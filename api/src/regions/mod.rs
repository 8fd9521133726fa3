//! Secondary regions: what they copy from the primary, and how far they have delivered their clicks.

pub mod region_status;
pub mod region_sync;
