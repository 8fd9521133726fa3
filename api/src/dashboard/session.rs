//! `/v1/session`: a browser signs in, learns who it is and what it may call, and signs out.

use std::sync::Arc;

use axum::extract::State;
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::{Extension, Json};
use serde::Serialize;
use utoipa::ToSchema;

use crate::access::gate::{Gate, bearer};
use crate::access::principal::Principal;
use crate::access::role::{Caller, Grant};
use crate::access::session_cookie::{VALUE_BYTES_MAX, set_cookie};
use crate::catalogue::campaign_pages::usual_time_zone;
use crate::problem::{Problem, ProblemKind};
use crate::queries::history_error::{HistoryError, configured, unavailable, within};
use crate::state::ApiState;

/// The operations that one port of this node answers to callers with a role, each with whom it admits.
#[derive(Debug, Clone)]
pub struct PortOperations {
    pub operations: Arc<[(&'static str, Caller)]>,
    /// The node has an admin port, and this is the other one.
    pub refuses_operators: bool,
}

#[derive(Debug, Serialize, ToSchema)]
pub struct Session {
    /// False if the node has no access file. Every caller is an operator then.
    pub needs_key: bool,
    /// The name of the key, or the subject of the token.
    pub name: Option<String>,
    /// `advertiser`, `ad_server`, `dsp`, `finance`, `operator` or `privacy`. Null if the caller is not signed in.
    pub role: Option<&'static str>,
    /// Null for other roles than `advertiser`.
    pub advertiser_id: Option<String>,
    /// The zone in which most of the advertiser's campaigns are delivered. Null if none has a `delivery`.
    pub time_zone: Option<String>,
    /// The ids of the operations that need a role and that this caller may call, at this port of this node.
    pub operations: Vec<&'static str>,
    /// Where browsers reach the cluster: `[node] public_url`. Null if that is not set.
    pub public_url: Option<String>,
    /// True at a port that asks for an operator's certificate, so that no visitor can reach it.
    pub is_admin_port: bool,
    /// For an operator at a port that refuses its changes: the port that takes them. Null otherwise.
    pub admin_url: Option<String>,
    /// `[invoices] seller_name`, also for a caller that is not signed in. Null if that is not set.
    pub seller_name: Option<String>,
    /// Whether `[webhooks] allowed_hosts` lets advertisers have webhooks.
    pub has_webhooks: bool,
}

/// Get the caller
///
/// Returns the name and role behind the request's key, token or session cookie, and the operations that it may call.
/// An unknown caller gets `role` null instead of an error.
#[utoipa::path(get, path = "/v1/session", tag = "session", responses((status = 200, body = Session)))]
pub async fn get_session(
    State(state): State<Arc<ApiState>>,
    Extension(port): Extension<PortOperations>,
    headers: HeaderMap,
) -> Response {
    let principal = state.gate.as_ref().and_then(|gate| gate.identify(&headers, true).ok());
    answer(&state, &port, principal)
}

/// Sign in
///
/// Exchanges the bearer key or token for a cookie that scripts cannot read. Every node accepts it for 12 hours, or
/// until it signs out, the key is revoked or the token expires. A change with the cookie needs the header
/// `X-Clicktally-Page: 1`.
#[utoipa::path(
    post, path = "/v1/session", tag = "session",
    responses(
        (status = 200, description = "With the cookie", body = Session),
        (status = 400, description = "The node has no access file, or the token is too long for a cookie", body = Problem),
    )
)]
pub async fn sign_in(
    State(state): State<Arc<ApiState>>,
    Extension(port): Extension<PortOperations>,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let gate = gate_of(&state)?;
    if gate.lacks_secret_for(&headers) {
        synchronise(&state, gate).await.map_err(unavailable)?;
    }
    let refused = || Problem::new(ProblemKind::Unauthorized, "to sign in, send 'Authorization: Bearer KEY'");
    let (principal, cookie) = bearer(&headers).and_then(|sent| gate.begin_session(&sent)).ok_or_else(refused)?;
    if cookie.len() > VALUE_BYTES_MAX {
        return Err(Problem::invalid(format!(
            "the token needs {} bytes, and a cookie holds {VALUE_BYTES_MAX}: use a token with fewer claims, or a key",
            cookie.len()
        )));
    }
    let session = answer(&state, &port, Some(principal));
    Ok(([(header::SET_COOKIE, set_cookie(&headers, Some(&cookie)))], session).into_response())
}

/// Sign out
///
/// Removes the session cookie from the browser, and ends every copy of it on all nodes within seconds. The key or token
/// stays valid, and so do its other sessions.
#[utoipa::path(
    delete, path = "/v1/session", tag = "session",
    responses(
        (status = 204, description = "The cookie is removed and ended"),
        (status = 202, description = "The cookie is removed, and ended on this node. Other nodes follow once PostgreSQL answers"),
    )
)]
pub async fn sign_out(State(state): State<Arc<ApiState>>, headers: HeaderMap) -> Response {
    let mut status = StatusCode::NO_CONTENT;
    if let Some(gate) = &state.gate
        && gate.end_session(&headers)
        && synchronise(&state, gate).await.is_err()
    {
        status = StatusCode::ACCEPTED;
    }
    (status, [(header::SET_COOKIE, set_cookie(&headers, None))], ()).into_response()
}

pub(super) fn gate_of(state: &ApiState) -> Result<&Gate, Problem> {
    let open = || Problem::invalid("this node has no [access] file, so every caller is an operator without signing in");
    state.gate.as_deref().ok_or_else(open)
}

pub(super) async fn synchronise(state: &ApiState, gate: &Gate) -> Result<(), HistoryError> {
    within(state.query_deadline, gate.synchronise_sessions(configured(state.postgres.as_ref())?)).await
}

pub(super) fn answer(state: &ApiState, port: &PortOperations, principal: Option<Principal>) -> Response {
    let needs_key = state.gate.is_some();
    let grant = if needs_key { principal.as_ref().map(|principal| principal.grant) } else { Some(Grant::Operator) };
    let advertiser = if let Some(Grant::Advertiser(advertiser)) = grant { Some(advertiser) } else { None };
    let admitted = port.operations.iter().filter(|(_, caller)| grant.is_some_and(|grant| caller.admits(grant)));
    let session = Session {
        needs_key,
        name: principal.map(|principal| principal.name),
        role: grant.map(Grant::role),
        advertiser_id: advertiser.map(|advertiser| state.written(advertiser)),
        time_zone: advertiser.and_then(|advertiser| usual_time_zone(state, advertiser)),
        operations: admitted.map(|(operation, _)| *operation).collect(),
        public_url: state.public_url.clone(),
        seller_name: state.seller_name.clone(),
        has_webhooks: !state.webhook_hosts.is_empty(),
        is_admin_port: state.admin_url.is_some() && !port.refuses_operators,
        admin_url: state.admin_url.clone().filter(|_| port.refuses_operators && grant == Some(Grant::Operator)),
    };
    ([(header::CACHE_CONTROL, "no-store")], Json(session)).into_response()
}
