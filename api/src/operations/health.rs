//! `GET /healthz`: the process is alive. `GET /readyz`: it can take clicks and queries.
//!
//! A node with a halted part stays ready, and says so as "degraded". Its clicks are safe in the log, and a halted shard
//! closes its budgets on every node alike. Taking the node out of the load balancer would turn a delay into an outage.

use std::sync::Arc;

use axum::Json;
use axum::extract::State;
use clicktally_ports::HaltedPart;
use clicktally_proto::identity::shard_key::ShardId;
use serde::Serialize;
use utoipa::ToSchema;

use crate::problem::{Problem, ProblemKind};
use crate::request::query::QueryParameters;
use crate::state::startup::{SERVICES_PART, Startup};
use crate::state::{ApiState, READY_STALENESS_MAX};

#[derive(Debug, Serialize, ToSchema)]
pub struct Health {
    /// "alive", "ready", or "degraded": it takes traffic, but components are halted or its start is incomplete.
    pub status: &'static str,
    /// The halted components. Absent if there are none.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub halted: Vec<HaltedPart>,
    /// The keys of the interfaces and services that are used between machines without TLS. Absent if there are none.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub insecure: Vec<&'static str>,
    /// What has been missing since the node started. Absent once it has been ready.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub missing: Option<String>,
}

/// Check liveness
///
/// Returns 200 while the process is running. It checks no dependency: use `/readyz` for load balancers.
#[utoipa::path(get, path = "/healthz", tag = "operations", responses((status = 200, body = Health)))]
pub async fn show_health() -> Json<Health> {
    Json(Health { status: "alive", halted: Vec::new(), insecure: Vec::new(), missing: None })
}

/// Check readiness
///
/// Returns 200 if the node's replicas are current, it has a worker id, and Kafka responds. A ready node with a halted
/// component reports `degraded`. `scope` narrows the check, so that a Kafka outage does not take every node out of its
/// load balancer.
///
/// A starting node also waits until PostgreSQL is migrated, budget checks can answer `serve`, and reports are current.
/// After 30 s it reports `degraded` instead. The scopes `capture` and `region` do not wait. A node that starts with a
/// database or an archive that is not its cluster's is not ready either, except in those two. With another Kafka or other
/// topics it is ready in no scope.
#[utoipa::path(
    get, path = "/readyz", tag = "operations",
    params(("scope" = Option<String>, Query, description = "`all` (default); `replica` ignores Kafka; `capture` ignores the replicas, and accepts a spool with room in place of Kafka; `region` says whether DNS should send clicks to this region, and stays 200 while the primary is away")),
    responses((status = 200, body = Health), (status = 503, description = "Names what is missing", body = Problem))
)]
pub async fn show_readiness(
    State(state): State<Arc<ApiState>>,
    QueryParameters(parameters): QueryParameters,
) -> Result<Json<Health>, Problem> {
    let scope = parameters.get("scope").map_or("all", String::as_str);
    let mut missing: Vec<String> = match scope {
        "all" => stale_replicas(&state).into_iter().chain(log_fault(&state).await).collect(),
        "replica" => stale_replicas(&state),
        "capture" => capture_fault(&state).await.into_iter().collect(),
        "region" => region_faults(&state).await,
        _ => return Err(Problem::invalid("scope must be all, replica, capture or region")),
    };
    missing.extend(state.require_room().err().filter(|_| scope != "replica"));
    if !state.minter.is_armed() {
        missing.push("no worker id has been leased yet".to_owned());
    }
    let mut overdue = None;
    match state.startup.borrow().clone() {
        Startup::Foreign { takes_clicks: false } => {
            missing.push("this node does not use its cluster's Kafka".to_owned())
        }
        _ if !matches!(scope, "all" | "replica") => {}
        Startup::Foreign { .. } => missing.push("this node does not use its cluster's services".to_owned()),
        Startup::Waiting(awaited) => missing.push(awaited),
        Startup::Overdue(awaited) => overdue = Some(awaited),
        Startup::Done => {}
    }
    if missing.is_empty() {
        let halted = state.halted.halted();
        let status = if halted.is_empty() && overdue.is_none() { "ready" } else { "degraded" };
        Ok(Json(Health { status, halted, insecure: state.insecure_listeners.clone(), missing: overdue }))
    } else {
        let mut halted = state.halted.halted();
        // With foreign services, other parts halt too, and give advice that would do harm.
        if halted.iter().any(|part| part.part == SERVICES_PART) {
            halted.retain(|part| part.part == SERVICES_PART);
        }
        missing.extend(halted.into_iter().map(|part| match part.number {
            Some(number) => format!("{} {number} is halted: {}", part.part, part.reason),
            None => format!("{} is halted: {}", part.part, part.reason),
        }));
        Err(Problem::new(ProblemKind::NotReady, missing.join("; ")))
    }
}

fn stale_replicas(state: &ApiState) -> Vec<String> {
    let stale = state.groups.iter().filter_map(|group| match group.staleness() {
        Some(age) if age <= READY_STALENESS_MAX => None,
        Some(age) => Some(format!("group {} was last proven current {} ms ago", group.id().0, age.as_millis())),
        None => Some(format!("group {} was never proven current", group.id().0)),
    });
    stale.collect()
}

async fn log_fault(state: &ApiState) -> Option<String> {
    state.log_end(ShardId(0)).await.err()
}

/// A spool does not count, because another region can store a click durably.
async fn region_faults(state: &ApiState) -> Vec<String> {
    let (capture, log) = tokio::join!(capture_fault(state), log_fault(state));
    capture.or(log).into_iter().chain(state.region_link.reasons_to_avoid()).collect()
}

/// A node takes clicks without a Raft leader, and with `ack=fast` also without the log.
async fn capture_fault(state: &ApiState) -> Option<String> {
    if !state.roles.capture {
        return Some("this node lacks the role 'capture'".to_owned());
    }
    if state.group_rules.of(&state.groups).is_none() {
        return Some("this node does not know the settings of every group yet".to_owned());
    }
    if state.spool.has_room().await {
        return None;
    }
    log_fault(state).await.map(|fault| format!("the spool takes no clicks, and {fault}"))
}
