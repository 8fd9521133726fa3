//! What the detection of fraud keeps in PostgreSQL. Verdicts are not here: they are in the log and in the archive.

pub mod models;
pub mod rates;
pub mod scorers;

mod archive_size;

pub use archive_size::archive_size;
pub use rates::{Rate, RateDimension, fraud_rates, write_day_rates, write_minute_rates};
