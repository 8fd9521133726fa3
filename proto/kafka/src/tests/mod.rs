//! Tests of the whole crate.

#![allow(clippy::unwrap_used)] // Panicking is how a test fails, in its helpers too.

mod services;
