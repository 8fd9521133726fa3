//! Tests that start another program.

mod browser;
