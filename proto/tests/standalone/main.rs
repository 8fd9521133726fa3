//! The bytes of commands and clicks, which never change.

#![allow(clippy::unwrap_used)] // A test fails by panicking.

mod golden_commands;
mod golden_vectors;
