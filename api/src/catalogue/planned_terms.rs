//! Terms that a campaign gets later. They are planned with the campaign, and cancelled here.

use std::sync::Arc;

use axum::extract::State;
use axum::http::StatusCode;
use clicktally_proto::command::{Command, Outcome, PlannedTerms};

use super::campaign_edit::{begin_of, refused};
use super::campaigns::id_of;
use crate::cluster::own_writes::commit;
use crate::problem::{Problem, ProblemKind};
use crate::request::path_text::PathText;
use crate::state::ApiState;

/// Cancel planned terms
///
/// Removes the terms that are planned for `effective_from`. Terms that are already in force cannot be cancelled.
#[utoipa::path(
    delete, path = "/v1/campaigns/{campaign_id}/planned/{effective_from}", tag = "campaigns",
    params(
        ("campaign_id" = String, Path),
        ("effective_from" = String, Path, description = "as the campaign shows it"),
    ),
    responses(
        (status = 204, description = "The campaign keeps its terms"),
        (status = 404, description = "Nothing is planned for this time, or it is already in force", body = Problem),
        (status = 503, description = "The commit timed out; the plan may have been cancelled", body = Problem),
    )
)]
pub async fn cancel_planned_terms(
    State(state): State<Arc<ApiState>>,
    PathText((campaign_id, effective_from)): PathText<(String, String)>,
) -> Result<StatusCode, Problem> {
    let nothing_planned = || {
        Problem::new(ProblemKind::NotFound, format!("campaign {campaign_id} has no terms planned for {effective_from}"))
    };
    let id = id_of(&campaign_id)?.id;
    let begin = begin_of(&state, id, &effective_from).await;
    let effective_from_ms = begin.map_err(|problem| if problem.status == 400 { nothing_planned() } else { problem })?;
    let plan = PlannedTerms { campaign_id: id, effective_from_ms };
    let group = state.replica_of(plan.campaign_id)?;
    match commit(group, &Command::CancelTerms(plan)).await? {
        Outcome::Done => Ok(StatusCode::NO_CONTENT),
        Outcome::AlreadyApplied => Err(nothing_planned()),
        Outcome::Rejected(rejection) => Err(refused(&rejection, ProblemKind::RevisionMoved)),
        other => Err(Problem::new(ProblemKind::Undecided, format!("unexpected outcome {other:?}"))),
    }
}
