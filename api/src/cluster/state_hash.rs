//! `GET /v1/cluster/groups/{group}/state_hash`: replicas that have applied the same entries have the same hash (CT-3).

use std::sync::Arc;
use std::time::Duration;

use axum::Json;
use axum::extract::State;
use serde::Serialize;
use utoipa::ToSchema;

use crate::problem::{Problem, ProblemKind};
use crate::request::path_text::PathText;
use crate::request::query::QueryParameters;
use crate::state::ApiState;
use crate::text_forms::query_parameters::refuse_unknown;

/// How long a request waits for its entry.
const ENTRY_DEADLINE: Duration = Duration::from_secs(10);
/// An index that is further ahead would not be applied within the deadline.
const ENTRIES_AHEAD_MAX: u64 = 1_000;

#[derive(Debug, Serialize, ToSchema)]
pub struct StateHash {
    /// SHA-256 of the state right after the entry `index`. Null if the replica had passed it, or did not reach it in
    /// 10 s.
    pub hash: Option<String>,
    /// The last entry that the replica has applied now.
    pub applied_index: u64,
}

/// Hash the state of a Raft group
///
/// Waits until this node's replica has applied the entry `index`, and hashes its state at exactly that entry. Ask
/// several nodes at once for an index a little ahead: their hashes must be equal. It costs about as much as a snapshot.
#[utoipa::path(
    get, path = "/v1/cluster/groups/{group}/state_hash", tag = "operations",
    params(
        ("group" = u16, Path),
        ("index" = u64, Query, description = "an entry of the group's Raft log, at most 1,000 after `applied_index`"),
    ),
    responses(
        (status = 200, body = StateHash),
        (status = 400, body = Problem),
        (status = 404, description = "The group does not exist", body = Problem),
        (status = 503, description = "Too many reads are in flight", body = Problem),
    )
)]
pub async fn show_state_hash(
    State(state): State<Arc<ApiState>>,
    PathText(group): PathText,
    QueryParameters(parameters): QueryParameters,
) -> Result<Json<StateHash>, Problem> {
    refuse_unknown(&parameters, &["index"]).map_err(|error| Problem::invalid(error.to_string()))?;
    let number: u16 = group.parse().map_err(|_| Problem::invalid("the group must be a number, from 0 on"))?;
    let absent = || Problem::new(ProblemKind::NotFound, format!("there is no group {number}"));
    let group = state.groups.get(usize::from(number)).ok_or_else(absent)?;
    let applied = || *group.applied().borrow();
    let index_max = applied().saturating_add(ENTRIES_AHEAD_MAX);
    let index = parameters.get("index").and_then(|text| text.parse::<u64>().ok()).filter(|index| *index <= index_max);
    let index = index.ok_or_else(|| Problem::invalid(format!("index must be a number from 0 to {index_max}")))?;
    let hash = match tokio::time::timeout(ENTRY_DEADLINE, group.freeze_at(index)).await {
        Ok(Some(frozen)) => {
            let hash = state.heavy_reads.run(move || frozen.hash()).await?;
            Some(hex::encode(hash.map_err(|error| Problem::new(ProblemKind::NotReady, error.to_string()))?))
        }
        Ok(None) | Err(_) => None,
    };
    Ok(Json(StateHash { hash, applied_index: applied() }))
}
