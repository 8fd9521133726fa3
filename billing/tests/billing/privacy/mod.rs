//! The scan for personal data, and how long Kafka keeps it.

mod log_lifetime;
mod search;
