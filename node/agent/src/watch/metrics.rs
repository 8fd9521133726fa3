//! The watcher's totals for Prometheus.

use std::net::SocketAddr;

use anyhow::Context;
use axum::Router;
use axum::routing::get;
use clicktally_proto::event_time::UnixMillis;
use tokio::net::TcpListener;
use tokio::sync::watch;

use super::totals::WatchTotals;

/// Prometheus's text format. `now_ms`: when the logs were read.
pub(super) fn page(totals: &WatchTotals, now_ms: UnixMillis) -> String {
    let metrics = [
        ("clicktally_watch_rows_total", "Rows read.", totals.rows),
        ("clicktally_watch_sent_total", "Clicks acknowledged as durable.", totals.sent),
        ("clicktally_watch_set_aside_total", "Rows that are faulty or were refused.", totals.set_aside),
        ("clicktally_watch_truncations_total", "Logs truncated in place.", totals.truncated),
        ("clicktally_watch_lost_files_total", "Files that disappeared before their end was read.", totals.lost_parts),
        ("clicktally_watch_doubts_total", "Files whose lines may be missed or counted again.", totals.doubts),
        ("clicktally_watch_unreadable_files", "Files that cannot be read.", totals.unreadable_parts),
        ("clicktally_watch_missing_logs", "Named logs and patterns without a file.", totals.missing_logs),
        ("clicktally_watch_unfinished_lines", "Last lines that wait for a line end.", totals.unfinished_lines),
        ("clicktally_watch_last_read_timestamp_seconds", "When the logs were last read and sent.", now_ms / 1_000),
    ];
    let text = |(name, help, value): (&str, &str, u64)| {
        let kind = if name.ends_with("_total") { "counter" } else { "gauge" };
        format!("# HELP {name} {help}\n# TYPE {name} {kind}\n{name} {value}\n")
    };
    metrics.map(text).concat()
}

/// Serves the newest page at `/metrics`, until its sender is dropped.
///
/// # Errors
/// The address cannot be used.
pub(super) async fn serve(address: SocketAddr, page: watch::Receiver<String>) -> anyhow::Result<()> {
    let cannot = || format!("cannot listen on {address}: name another address by --metrics-listen");
    let listener = TcpListener::bind(address).await.with_context(cannot)?;
    let mut changes = page.clone();
    let route = get(move || std::future::ready(page.borrow().clone()));
    let server = axum::serve(listener, Router::new().route("/metrics", route));
    let server = server.with_graceful_shutdown(async move { while changes.changed().await.is_ok() {} });
    tokio::spawn(async move {
        if let Err(error) = server.await {
            tracing::error!("the metrics are no longer served: {error}");
        }
    });
    Ok(())
}
