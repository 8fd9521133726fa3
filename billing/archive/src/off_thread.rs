//! Runs blocking work off the threads that serve.

use crate::error::ArchiveError;

/// # Errors
/// That of `work`, or `Worker` if it panics.
pub async fn off_thread<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, ArchiveError> + Send + 'static,
) -> Result<T, ArchiveError> {
    tokio::task::spawn_blocking(work).await?
}
