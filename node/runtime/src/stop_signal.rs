//! How an operator ends a subcommand that runs until it is stopped.

/// Waits for Ctrl-C or SIGTERM.
///
/// # Errors
/// The process cannot listen for signals.
#[clicktally_proto::boxed]
pub async fn until_stopped() -> std::io::Result<()> {
    let mut terminate = tokio::signal::unix::signal(tokio::signal::unix::SignalKind::terminate())?;
    tokio::select! {
        _ = tokio::signal::ctrl_c() => {}
        _ = terminate.recv() => {}
    }
    Ok(())
}
