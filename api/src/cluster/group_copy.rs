//! `/v1/cluster/groups/{group}/state`: a copy of a group's replicated state, for a backup.

use std::sync::Arc;

use axum::extract::State;
use axum::http::header;
use axum::response::{IntoResponse, Response};
use clicktally_state::group_state::GroupState;

use crate::problem::{Problem, ProblemKind};
use crate::request::path_text::PathText;
use crate::state::ApiState;

/// Download the state of a Raft group
///
/// Returns campaigns, ads, spend, offsets and open windows as of one log entry, with every change that was committed
/// before the request. `clicktally backup` stores it. The format is internal, and later releases read it.
#[utoipa::path(
    get, path = "/v1/cluster/groups/{group}/state", tag = "cluster",
    params(("group" = u16, Path, description = "counts from 0")),
    responses(
        (status = 200, description = "The state", content((Vec<u8> = "application/octet-stream"))),
        (status = 404, description = "The group does not exist", body = Problem),
        (status = 503, description = "The group has no leader; try again", body = Problem),
    )
)]
pub async fn download_group_state(
    State(state): State<Arc<ApiState>>,
    PathText(group): PathText,
) -> Result<Response, Problem> {
    let number: u16 = group.parse().map_err(|_| Problem::invalid(format!("'{group}' is not the number of a group")))?;
    let group = state.groups.get(usize::from(number));
    let group = group.ok_or_else(|| Problem::new(ProblemKind::NotFound, format!("there is no group {number}")))?;
    group.read_barrier().await?;
    let frozen = group.read(GroupState::freeze);
    let encode = move || {
        let mut content: Vec<u8> = Vec::new();
        frozen.write_to(&mut content).map(|_| content)
    };
    let content = state.heavy_reads.run(encode).await?;
    let content = content.map_err(|error| Problem::new(ProblemKind::NotReady, error.to_string()))?;
    Ok(([(header::CONTENT_TYPE, "application/octet-stream")], content).into_response())
}
