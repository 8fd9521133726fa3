//! Tests that start another program.

mod xgboost;
