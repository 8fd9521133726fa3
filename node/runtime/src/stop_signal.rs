//! How an operator ends a subcommand that runs until it is stopped.

use futures::future::BoxFuture;
use tokio::signal::unix::{SignalKind, signal};

/// Waits for Ctrl-C or SIGTERM. It listens from this call on, so a signal before the first poll does not kill the process.
///
/// # Errors
/// The process cannot listen for signals.
pub fn until_stopped() -> BoxFuture<'static, std::io::Result<()>> {
    let (interrupt, terminate) = (signal(SignalKind::interrupt()), signal(SignalKind::terminate()));
    Box::pin(async move {
        let (mut interrupt, mut terminate) = (interrupt?, terminate?);
        tokio::select! {
            _ = interrupt.recv() => {}
            _ = terminate.recv() => {}
        }
        Ok(())
    })
}
