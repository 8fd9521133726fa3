//! The review of a whole day for fraud, and the models that help with it.

pub mod models;
