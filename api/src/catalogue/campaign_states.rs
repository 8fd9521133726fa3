//! Pausing, resuming and archiving a campaign, by an operator or by its advertiser.

use std::sync::Arc;

use axum::Extension;
use axum::extract::State;
use axum::http::StatusCode;
use clicktally_proto::command::{Command, Outcome, StateAuthor};
use clicktally_proto::delivery::CampaignState;
use clicktally_proto::limits::WHO_BYTES_MAX;

use super::campaign_body::CampaignOutput;
use super::campaign_edit::refused;
use super::campaign_view::{CampaignView, unknown};
use super::campaigns::id_of;
use super::etag::{Tagged, tagged};
use crate::access::principal::{Principal, Tenant};
use crate::cluster::own_writes::commit;
use crate::problem::{Problem, ProblemKind};
use crate::request::path_text::PathText;
use crate::state::ApiState;

/// Pause a campaign
///
/// Budget checks answer `pause` and no lease is granted, until the campaign is resumed. No edit and no planned terms
/// undo a pause. Clicks that still arrive are billed, until `free_from` of its budget status. An advertiser may
/// pause its own campaigns. An operator who pauses a campaign that its advertiser has paused takes the pause over.
/// During an upgrade, `warnings` may report that the advertiser can end the pause.
#[utoipa::path(
    post, path = "/v1/campaigns/{campaign_id}/pause", tag = "campaigns", params(("campaign_id" = String, Path)),
    responses(
        (status = 200, description = "The request is safe to retry", body = CampaignOutput),
        (status = 404, body = Problem),
        (status = 409, description = "The campaign is archived", body = Problem),
        (status = 503, description = "The commit timed out, or a member needs an upgrade", body = Problem),
    )
)]
pub async fn pause_campaign(
    State(state): State<Arc<ApiState>>,
    tenant: Tenant,
    caller: Option<Extension<Principal>>,
    PathText(campaign_id): PathText,
) -> Result<Tagged<CampaignOutput>, Problem> {
    set_state(&state, tenant, caller.as_deref(), &campaign_id, CampaignState::Paused).await
}

/// Resume a campaign
///
/// Ends a pause. An advertiser may resume its own campaigns, unless an operator has paused them.
#[utoipa::path(
    post, path = "/v1/campaigns/{campaign_id}/resume", tag = "campaigns", params(("campaign_id" = String, Path)),
    responses(
        (status = 200, description = "The request is safe to retry", body = CampaignOutput),
        (status = 403, description = "An operator has paused the campaign, and the caller is its advertiser", body = Problem),
        (status = 404, body = Problem),
        (status = 409, description = "The campaign is archived", body = Problem),
        (status = 503, description = "The commit timed out, or a member needs an upgrade", body = Problem),
    )
)]
pub async fn resume_campaign(
    State(state): State<Arc<ApiState>>,
    tenant: Tenant,
    caller: Option<Extension<Principal>>,
    PathText(campaign_id): PathText,
) -> Result<Tagged<CampaignOutput>, Problem> {
    set_state(&state, tenant, caller.as_deref(), &campaign_id, CampaignState::Active).await
}

/// Archive a campaign
///
/// Stops the campaign for good: it cannot be resumed. Its reports and invoices stay, and clicks that still arrive are
/// billed as after a pause. An advertiser may archive its own campaigns.
#[utoipa::path(
    post, path = "/v1/campaigns/{campaign_id}/archive", tag = "campaigns", params(("campaign_id" = String, Path)),
    responses(
        (status = 200, description = "The request is safe to retry", body = CampaignOutput),
        (status = 404, body = Problem),
        (status = 503, description = "The commit timed out, or a member needs an upgrade", body = Problem),
    )
)]
pub async fn archive_campaign(
    State(state): State<Arc<ApiState>>,
    tenant: Tenant,
    caller: Option<Extension<Principal>>,
    PathText(campaign_id): PathText,
) -> Result<Tagged<CampaignOutput>, Problem> {
    set_state(&state, tenant, caller.as_deref(), &campaign_id, CampaignState::Archived).await
}

async fn set_state(
    api: &ApiState,
    tenant: Tenant,
    caller: Option<&Principal>,
    text: &str,
    wanted: CampaignState,
) -> Result<Tagged<CampaignOutput>, Problem> {
    let campaign = id_of(text)?;
    let group = api.replica_of(campaign.id)?;
    // Another node may have created the campaign a moment ago.
    group.read_barrier().await?;
    let found = CampaignView::look_up(api, campaign.id).filter(|found| tenant.sees(found.campaign.terms.advertiser_id));
    let found = found.ok_or_else(|| unknown(text))?;
    api.require_own_id(&campaign)?;
    // These routes admit only operators and advertisers.
    let is_operator = tenant.0.is_none();
    let name = caller.map_or("", |caller| &caller.name[..caller.name.floor_char_boundary(WHO_BYTES_MAX)]);
    let author = StateAuthor { name: name.to_owned(), is_operator, at_ms: api.clock.now_ms() };
    let command = Command::SetCampaignState { campaign_id: campaign.id, state: wanted, author: Some(author) };
    match commit(group, &command).await? {
        Outcome::Done | Outcome::AlreadyApplied => {
            // Another request may have followed this one: answer with the state that was decided.
            let now = CampaignView::look_up(api, campaign.id).filter(|now| now.state == wanted);
            let author = now.and_then(|now| now.author);
            let output = CampaignView { state: wanted, author, ..found }.output(api);
            Ok(tagged(StatusCode::OK, output.revision, output))
        }
        Outcome::Rejected(rejection) => Err(refused(&rejection, ProblemKind::RevisionMoved)),
        other => Err(Problem::new(ProblemKind::Undecided, format!("unexpected outcome {other:?}"))),
    }
}
