//! Runs blocking work off the threads that serve.

use crate::error::BillingError;

/// # Errors
/// That of `work`, or `Worker` if it panics.
pub(crate) async fn off_thread<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, BillingError> + Send + 'static,
) -> Result<T, BillingError> {
    tokio::task::spawn_blocking(work).await.map_err(|error| BillingError::Worker(error.to_string()))?
}
