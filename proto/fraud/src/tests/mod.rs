//! Tests of several modules together.

mod rules;
mod services;
