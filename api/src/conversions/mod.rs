//! The way in for conversions and their retractions.

mod conversion_input;
pub mod post_conversions;
pub mod postback;
