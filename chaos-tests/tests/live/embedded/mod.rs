//! The embedded services start, stop, crash and come back.

mod kafka;
mod postgres;
