//! Runs blocking work off the threads that serve.

use crate::error::BillingError;

/// # Errors
/// The error of `work`, or `Worker` if it panics.
pub(crate) async fn off_thread<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, BillingError> + Send + 'static,
) -> Result<T, BillingError> {
    clicktally_archive::off_thread(|| Ok(work())).await?
}
