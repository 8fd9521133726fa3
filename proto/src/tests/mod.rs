//! The bytes of commands and clicks, which never change.

mod golden_commands;
mod golden_vectors;
