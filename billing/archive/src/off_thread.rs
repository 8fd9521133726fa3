//! Runs work concurrently with its caller: blocking work on the blocking thread pool, and async work as a task.

use futures::FutureExt;
use futures::future::RemoteHandle;

use crate::error::ArchiveError;

/// # Errors
/// The error of `work`, or `Worker` if it panics.
pub async fn off_thread<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, ArchiveError> + Send + 'static,
) -> Result<T, ArchiveError> {
    tokio::task::spawn_blocking(work).await?
}

/// Spawns the work. Dropping the handle cancels it, and a panic propagates to the task that awaits the handle.
pub(crate) fn spawned<T: Send + 'static>(work: impl Future<Output = T> + Send + 'static) -> RemoteHandle<T> {
    let (task, handle) = work.remote_handle();
    tokio::spawn(task);
    handle
}
