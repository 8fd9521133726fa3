//! The nightly review's rulings, and the list of invalid clicks.

mod listing;
mod ruling;
