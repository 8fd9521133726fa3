//! Pausing, resuming and archiving a campaign, by an operator or by its advertiser.

use std::sync::Arc;

use axum::extract::State;
use axum::http::StatusCode;
use clicktally_proto::command::{Command, Outcome};
use clicktally_proto::delivery::CampaignState;

use super::campaign_body::CampaignOutput;
use super::campaign_edit::refused;
use super::campaign_view::{CampaignView, unknown};
use super::campaigns::id_of;
use super::etag::Tagged;
use crate::access::principal::Tenant;
use crate::cluster::own_writes::commit;
use crate::problem::{Problem, ProblemKind};
use crate::request::path_text::PathText;
use crate::state::ApiState;

/// Pause a campaign
///
/// Budget checks answer `pause` and no lease is granted, until the campaign is resumed. No edit and no planned terms
/// undo a pause. Clicks that still arrive are billed. An advertiser may pause its own campaigns.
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
    PathText(campaign_id): PathText,
) -> Result<Tagged<CampaignOutput>, Problem> {
    set_state(&state, tenant, &campaign_id, CampaignState::Paused).await
}

/// Resume a campaign
///
/// Ends a pause. An advertiser may resume its own campaigns.
#[utoipa::path(
    post, path = "/v1/campaigns/{campaign_id}/resume", tag = "campaigns", params(("campaign_id" = String, Path)),
    responses(
        (status = 200, description = "The request is safe to retry", body = CampaignOutput),
        (status = 404, body = Problem),
        (status = 409, description = "The campaign is archived", body = Problem),
        (status = 503, description = "The commit timed out, or a member needs an upgrade", body = Problem),
    )
)]
pub async fn resume_campaign(
    State(state): State<Arc<ApiState>>,
    tenant: Tenant,
    PathText(campaign_id): PathText,
) -> Result<Tagged<CampaignOutput>, Problem> {
    set_state(&state, tenant, &campaign_id, CampaignState::Active).await
}

/// Archive a campaign
///
/// Stops the campaign for good: it cannot be resumed. Its reports and invoices stay, and clicks that still arrive are
/// billed. An advertiser may archive its own campaigns.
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
    PathText(campaign_id): PathText,
) -> Result<Tagged<CampaignOutput>, Problem> {
    set_state(&state, tenant, &campaign_id, CampaignState::Archived).await
}

async fn set_state(
    api: &ApiState,
    tenant: Tenant,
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
    match commit(group, &Command::SetCampaignState { campaign_id: campaign.id, state: wanted }).await? {
        Outcome::Done | Outcome::AlreadyApplied => {
            Ok(CampaignView { state: wanted, ..found }.answer(api, StatusCode::OK))
        }
        Outcome::Rejected(rejection) => Err(refused(&rejection, ProblemKind::RevisionMoved)),
        other => Err(Problem::new(ProblemKind::Undecided, format!("unexpected outcome {other:?}"))),
    }
}
