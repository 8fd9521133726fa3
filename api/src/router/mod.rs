//! The table of routes as a service of HTTP.

pub mod response_counters;
mod secondary;

use std::sync::Arc;
use std::time::Duration;

use axum::extract::Request;
use axum::http::{Method, Uri, header};
use axum::middleware::{self, Next};
use axum::routing::MethodRouter;
use axum::{Extension, Json, Router};
use tower_http::compression::predicate::{DefaultPredicate, Predicate, SizeAbove};
use tower_http::compression::{CompressionLayer, CompressionLevel};
use tower_http::cors::{AllowOrigin, CorsLayer};
use utoipa_swagger_ui::{Config, SwaggerUi};

use self::secondary::in_region;
use crate::access::gate::{Door, admit};
use crate::access::own_machine::{Exceptions, admit_own_machine};
use crate::access::request_log::record;
use crate::access::role::Caller;
use crate::dashboard::session::PortOperations;
use crate::document::document;
use crate::live::shared_look::SharedLook;
use crate::problem::{Problem, ProblemKind};
use crate::request::trace_context::follow_trace;
use crate::routes::{Audit, NodeRole, ROUTES, Route};
use crate::state::ApiState;

/// The longest that Chromium keeps the answer to a preflight request.
const PREFLIGHT_KEPT: Duration = Duration::from_secs(2 * 60 * 60);
/// The most of a path that an error repeats.
const PATH_CHARS_SHOWN: usize = 200;

/// A smaller answer fits into one packet as it is.
const COMPRESSED_BYTES_MIN: u64 = 1_024;

/// The routes of the role `Any` that a node without replicas answers, by the start of their paths.
const OF_EVERY_PROCESS: [&str; 5] = ["/healthz", "/readyz", "/metrics", "/v1/verdicts", "/v1/privacy/"];

/// Load balancers and supervisors ask these from anywhere, and without a key.
const PROBES: [&str; 2] = ["/healthz", "/readyz"];

/// Whether a port answers the routes of operators.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Operators {
    Here,
    OnAdminPort,
}

/// The whole interface of a node: the table, and two pages about it.
pub fn router(state: ApiState) -> Router {
    of_port(Arc::new(state), Operators::Here)
}

/// The same for a node with two ports. The first refuses the routes of operators, and the second has all routes.
pub fn public_and_admin_routers(state: ApiState) -> (Router, Router) {
    let state = Arc::new(state);
    (of_port(Arc::clone(&state), Operators::OnAdminPort), of_port(state, Operators::Here))
}

fn of_port(state: Arc<ApiState>, operators: Operators) -> Router {
    let mut pages = Router::new().route("/openapi.json", axum::routing::get(async || Json(document()))).merge(docs());
    if state.gate.is_none() {
        pages = pages.route_layer(middleware::from_fn_with_state(Arc::new(Exceptions::default()), admit_own_machine));
    }
    table(&state, operators)
        .merge(pages)
        .fallback(no_such_path)
        .method_not_allowed_fallback(no_such_method)
        .with_state(state)
}

fn operations_of(state: &ApiState, operators: Operators) -> PortOperations {
    let here = ROUTES.iter().filter(|route| route.role.is_among(state.roles) && !is_elsewhere(route, state, operators));
    let with_role = here.filter(|route| route.caller.needs_a_role());
    let operations = with_role.map(|route| (route.operation, caller_of(route, state, operators))).collect();
    PortOperations { operations, refuses_operators: operators == Operators::OnAdminPort }
}

/// Whether only the admin port answers the route, and this is the other port.
fn is_elsewhere(route: &Route, state: &ApiState, operators: Operators) -> bool {
    // Without an access file every caller is an operator.
    let is_for_operators = route.caller == Caller::Operator
        || (matches!(route.caller, Caller::Owner | Caller::Privacy | Caller::Region) && state.gate.is_none());
    let changes_books = route.caller == Caller::Finance && route.method != Method::GET && route.path != "/v1/verdicts";
    (is_for_operators || changes_books && state.gate.is_none()) && operators == Operators::OnAdminPort
}

/// Whom the route admits at this port.
fn caller_of(route: &Route, state: &ApiState, operators: Operators) -> Caller {
    match route.caller {
        Caller::Source if state.gate.is_some() && route.path == "/v1/conversions" => Caller::Shop,
        Caller::Source if state.gate.is_some() => Caller::AdServer,
        Caller::Owner if operators == Operators::OnAdminPort => Caller::Advertiser,
        caller => caller,
    }
}

/// The program has all that the page needs. A browser asks no other host, which may be out of reach, or would learn who
/// reads the page.
fn docs() -> SwaggerUi {
    SwaggerUi::new("/docs").config(Config::from("/openapi.json").validator_url("none"))
}

/// Every route, whatever the roles: one whose role this node lacks answers with the role's name.
fn table(state: &ApiState, operators: Operators) -> Router<Arc<ApiState>> {
    let for_pages = (Extension(Arc::new(SharedLook::default())), Extension(operations_of(state, operators)));
    NodeRole::ALL.into_iter().fold(Router::new(), |all, role| {
        let routes = routes_of(role, state, operators);
        // Each layer costs a request some allocations, and no click needs these.
        all.merge(if role == NodeRole::Capture { routes } else { routes.layer(for_pages.clone()) })
    })
}

fn routes_of(role: NodeRole, state: &ApiState, operators: Operators) -> Router<Arc<ApiState>> {
    let rows = ROUTES.iter().filter(|route| route.role == role);
    let router = rows.fold(Router::new(), |router, route| {
        router.route(
            route.path,
            for_browsers(with_replicas(recorded(route, state, operators), route, state), route, state),
        )
    });
    // Decided once at start, so that a request to a node with the role pays nothing for it.
    if role.is_among(state.roles) {
        return router;
    }
    router.route_layer(middleware::from_fn(move |_: Request, _: Next| async move { role_absent(role) }))
}

/// A node without replicas refuses the routes of members, because it would answer as if the cluster were empty.
fn with_replicas(handler: MethodRouter<Arc<ApiState>>, route: &Route, state: &ApiState) -> MethodRouter<Arc<ApiState>> {
    let needs_none = OF_EVERY_PROCESS.iter().any(|start| route.path.starts_with(start));
    if state.catalogue_copy.is_none() || route.role != NodeRole::Any || needs_none {
        return handler;
    }
    let detail = "this node only captures, and holds no replica: ask a node of [cluster] peers";
    let refuse = move |_: Request, _: Next| async move { Problem::new(ProblemKind::RoleAbsent, detail) };
    handler.route_layer(middleware::from_fn(refuse))
}

/// Lets pages of the listed origins send clicks. A preflight request has no credentials, so this comes before the gate.
fn for_browsers(handler: MethodRouter<Arc<ApiState>>, route: &Route, state: &ApiState) -> MethodRouter<Arc<ApiState>> {
    if route.caller != Caller::Source || state.allowed_origins.is_empty() {
        return handler;
    }
    let origins = state.allowed_origins.iter().filter_map(|origin| origin.parse().ok());
    let cors = CorsLayer::new()
        .allow_origin(AllowOrigin::list(origins))
        .allow_methods(route.method.clone())
        .allow_headers([
            header::AUTHORIZATION,
            header::CONTENT_TYPE,
            header::CONTENT_ENCODING,
            header::HeaderName::from_static("idempotency-key"),
        ])
        .expose_headers([header::RETRY_AFTER])
        // `sendBeacon` always includes credentials.
        .allow_credentials(true)
        .max_age(PREFLIGHT_KEPT);
    handler.options(no_such_method).route_layer(cors)
}

/// The gate, and before it the trace and the record of requests. Clicks and budget checks pay nothing for it.
fn recorded(route: &Route, state: &ApiState, operators: Operators) -> MethodRouter<Arc<ApiState>> {
    let mut handler = guarded(route, state, operators);
    if is_elsewhere(route, state, operators) {
        let detail = "this node takes requests of operators only at [admin] listen, with a client certificate";
        let refuse = move |_: Request, _: Next| async move { Problem::new(ProblemKind::Forbidden, detail) };
        handler = handler.route_layer(middleware::from_fn(refuse));
    }
    if route.audit != Audit::Unaudited {
        handler = handler.route_layer(middleware::from_fn(follow_trace));
    }
    match (route.audit, &state.gate) {
        (Audit::Unaudited, _) | (Audit::Read, None) => handler,
        _ => handler.route_layer(middleware::from_fn_with_state(state.request_log.clone(), record)),
    }
}

/// The handler behind its gate, or without an access file behind the check that the caller is of this machine.
fn guarded(route: &Route, state: &ApiState, operators: Operators) -> MethodRouter<Arc<ApiState>> {
    let caller = caller_of(route, state, operators);
    let handler = in_region(compressed(route), route, state);
    let is_of_sources = route.caller == Caller::Source;
    // Trackers, links and pixels carry a signature instead of a key.
    let is_public = caller == Caller::Anyone && (route.role == NodeRole::Capture || PROBES.contains(&route.path));
    match &state.gate {
        Some(gate) if caller.needs_a_role() => {
            let sources = is_of_sources.then(|| Arc::new(state.sources.clone()));
            handler.route_layer(middleware::from_fn_with_state(Door { gate: Arc::clone(gate), caller, sources }, admit))
        }
        Some(_) => handler,
        // Where sources have tokens, the handler asks every caller for one.
        None if is_public || is_of_sources && state.sources.has_tokens() => handler,
        None => {
            let senders = || Exceptions { sources: state.sources.clone(), origins: state.allowed_origins.clone() };
            let exceptions = is_of_sources.then(senders).unwrap_or_default();
            handler.route_layer(middleware::from_fn_with_state(Arc::new(exceptions), admit_own_machine))
        }
    }
}

/// Only reads have large answers. Clicks and budget checks pay nothing for it.
fn compressed(route: &Route) -> MethodRouter<Arc<ApiState>> {
    if route.method != Method::GET || route.role == NodeRole::Capture {
        return route.handler();
    }
    let pays = DefaultPredicate::new().and(SizeAbove::new(COMPRESSED_BYTES_MIN));
    route.handler().route_layer(CompressionLayer::new().quality(CompressionLevel::Fastest).compress_when(pays))
}

fn role_absent(role: NodeRole) -> Problem {
    let role = role.name();
    let detail = format!("this node lacks the role '{role}': ask a node that has it, or add it to [node] roles here");
    Problem::new(ProblemKind::RoleAbsent, detail)
}

async fn no_such_path(uri: Uri) -> Problem {
    Problem::new(ProblemKind::NotFound, format!("there is no path {}; see /docs", shown(&uri)))
}

async fn no_such_method(method: Method, uri: Uri) -> Problem {
    Problem::new(ProblemKind::MethodNotAllowed, format!("{} does not support {method}; see /docs", shown(&uri)))
}

fn shown(uri: &Uri) -> String {
    uri.path().chars().take(PATH_CHARS_SHOWN).collect()
}

#[cfg(test)]
mod convention_tests;
#[cfg(test)]
mod empty_ports;
#[cfg(test)]
mod sender_tests;
#[cfg(test)]
mod session_tests;
#[cfg(test)]
mod stranger_tests;
#[cfg(test)]
pub(crate) mod tests;
