//! Tests of several modules together.

mod services;
