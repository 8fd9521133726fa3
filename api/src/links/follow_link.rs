//! `GET /v1/click?t=TOKEN`: writes the click, and sends the browser on.
//!
//! A person is never held up. If the log does not answer at once, the browser goes on, and the click is written behind
//! it, to the log or else to the spool. One that neither takes is in
//! `clicktally_capture_clicks_total{outcome="unavailable"}`.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::Extension;
use axum::extract::{ConnectInfo, State};
use axum::http::{HeaderMap, HeaderValue, Method, StatusCode, header};
use axum::response::{IntoResponse, Response};
use clicktally_capture::arrival::Arrival;
use clicktally_capture::click_fields::{ClickRefusal, IncomingClick, check};
use clicktally_capture::records::pack;
use clicktally_proto::click::record::Click;

use crate::access::client_address::client_address;
use crate::access::signed_link::SignedLink;
use crate::access::source::SIGNED_LINK;
use crate::capture::post_clicks::{count, is_prefetch};
use crate::capture::price_token::with_checked_price;
use crate::problem::{Problem, ProblemKind};
use crate::request::query::QueryParameters;
use crate::state::ApiState;

/// How long a browser waits for the log.
const PATIENCE: Duration = Duration::from_millis(500);

/// Follow a signed click link
///
/// Counts the click once and redirects the browser to the destination that is signed in the token. `HEAD` requests and
/// browser prefetches are not counted.
#[utoipa::path(
    get, path = "/v1/click", tag = "capture", params(("t" = String, Query, description = "The token of `clicktally link make`, or your own: docs/guides/links.md")),
    responses(
        (status = 302, description = "To the signed destination"),
        (status = 400, description = "The token is not signed with a key of this cluster", body = Problem),
    )
)]
pub async fn follow_link(
    State(state): State<Arc<ApiState>>,
    method: Method,
    headers: HeaderMap,
    client: Option<Extension<ConnectInfo<SocketAddr>>>,
    QueryParameters(parameters): QueryParameters,
) -> Result<Response, Problem> {
    let token = parameters.get("t").ok_or_else(|| Problem::invalid("t is missing: it is the token of the link"))?;
    let keys = state.links.keys();
    let link = keys.read(token).map_err(|error| Problem::invalid(error.to_string()))?;
    let location = HeaderValue::from_str(&link.to)
        .map_err(|_| Problem::new(ProblemKind::InvalidRequest, "the destination is not a URL"))?;
    let is_expired = state.clock.now_ms() / 1_000 >= link.until;
    if is_expired {
        count("expired", 1);
    } else if method == Method::GET && !is_prefetch(&headers) {
        let address = client
            .and_then(|Extension(ConnectInfo(peer))| client_address(peer.ip(), &headers, state.links.trusted_proxies));
        let is_limited = |address| state.address_rates.take(address, 1, state.clock.monotonic()).is_err();
        match click_of(&state, &link, &headers, address.map(|address| address.to_string())) {
            // No person follows so many links. If it is one after all, the way to the destination is open.
            Ok(_) if address.is_some_and(is_limited) => count("limited", 1),
            Ok(click) => write(&state, click).await,
            Err(refusal) => {
                count("invalid", 1);
                tracing::warn!(%refusal, "a signed link has no valid click, so following it counts nothing");
            }
        }
    }
    // A browser that kept the answer would not report the next click.
    let answer = [(header::LOCATION, location), (header::CACHE_CONTROL, HeaderValue::from_static("no-store"))];
    Ok((StatusCode::FOUND, answer).into_response())
}

/// What the browser tells of itself completes what is signed.
fn click_of(
    state: &ApiState,
    link: &SignedLink,
    headers: &HeaderMap,
    address: Option<String>,
) -> Result<Click, ClickRefusal> {
    let mut incoming = IncomingClick::read(link.click.get().as_bytes())?;
    if incoming.event_id.is_none() {
        return Err(ClickRefusal::Missing("event_id"));
    }
    let now_ms = state.clock.now_ms();
    incoming.timestamp = Some((now_ms / 1_000).to_string());
    let agent = headers.get(header::USER_AGENT).and_then(|agent| agent.to_str().ok());
    incoming.user_agent = incoming.user_agent.or_else(|| agent.map(str::to_owned));
    incoming.ip_address = incoming.ip_address.or(address);
    let rules = state.group_rules.of(&state.groups).unwrap_or(&[]);
    let arrival = Arrival { now_ms, partitioner: state.partitioner, rules, behind_max_ms: state.age_limits.named_ms };
    let click = check(incoming, SIGNED_LINK, 0, &arrival, &|ad| state.campaign_of_ad(ad))?;
    let mut click = with_checked_price(click, &state.links.keys())?;
    state.enrichment.complete(&mut click);
    Ok(click)
}

async fn write(state: &Arc<ApiState>, click: Click) {
    let shared = Arc::clone(state);
    let writing = tokio::spawn(async move {
        let records = pack(vec![click], shared.partitioner);
        let written = match shared.publish_clicks(records.clone()).await {
            Err(of_log) => shared.spool.keep(&records).await.map_err(|of_spool| format!("{of_log}; {of_spool}")),
            published => published,
        };
        count(if written.is_ok() { "accepted" } else { "unavailable" }, 1);
        if let Err(error) = written {
            tracing::warn!(error, "a click by a signed link was not written, so it is not counted");
        }
    });
    // The browser goes on after this time. The task goes on, too.
    let _ = tokio::time::timeout(PATIENCE, writing).await;
}
