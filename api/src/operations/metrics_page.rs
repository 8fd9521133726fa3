//! `GET /metrics`: the process's one Prometheus registry as a page.

use std::sync::{Arc, LazyLock};

use axum::extract::State;
use axum::http::header;
use axum::response::{IntoResponse, Response};
use prometheus::{Encoder, TextEncoder};
use tokio::sync::Mutex;

use super::{cluster_metrics, member_metrics, process_metrics, region_metrics, zero_series};
use crate::budget::check_metrics::BUDGET_CHECK;
use crate::capture::capture_metrics::{CAPTURE_CLICKS, CAPTURE_DUPLICATES, CAPTURE_SECONDS, IMPRESSIONS};
use crate::capture::shared_addresses::CLIENT_CLICKS;
use crate::state::ApiState;

/// One scrape at a time: a scrape empties some gauges before it fills them, and a second one must not see them empty.
static SCRAPE: Mutex<()> = Mutex::const_new(());

/// Get Prometheus metrics
///
/// Returns the metrics of this node in the Prometheus text format.
#[utoipa::path(
    get, path = "/metrics", tag = "operations",
    responses((status = 200, description = "Prometheus text format", body = String))
)]
pub async fn show_metrics(State(state): State<Arc<ApiState>>) -> Response {
    // Shown before the first click and the first check.
    LazyLock::force(&CAPTURE_CLICKS);
    LazyLock::force(&CAPTURE_DUPLICATES);
    LazyLock::force(&IMPRESSIONS);
    LazyLock::force(&CAPTURE_SECONDS);
    LazyLock::force(&CLIENT_CLICKS);
    LazyLock::force(&BUDGET_CHECK);
    let families = {
        let _alone = SCRAPE.lock().await;
        cluster_metrics::refresh(&state).await;
        member_metrics::refresh(&state);
        region_metrics::refresh(&state);
        prometheus::gather()
    };
    let mut page = Vec::new();
    let encoder = TextEncoder::new();
    if let Err(error) = encoder.encode(&families, &mut page) {
        tracing::error!(%error, "metrics cannot be encoded");
    }
    page.extend(zero_series::lines(&families).into_bytes());
    let process = tokio::task::spawn_blocking(move || process_metrics::lines(state.clock.as_ref()));
    page.extend(process.await.unwrap_or_default().into_bytes());
    ([(header::CONTENT_TYPE, encoder.format_type().to_owned())], page).into_response()
}
