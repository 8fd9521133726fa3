//! The embedded services start, stop, crash and come back.

#![allow(clippy::unwrap_used)] // A test fails by panicking.

mod kafka;
mod postgres;
