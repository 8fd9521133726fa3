//! The way in for conversions and their retractions.

pub mod conversion_input;
pub mod post_conversions;
pub mod postback;
pub(crate) mod postback_query;
