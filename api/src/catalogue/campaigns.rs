//! `/v1/campaigns`: terms and budgets, changed through Raft, guarded by revision (ETag / If-Match).

use std::sync::Arc;

use axum::Json;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use clicktally_capture::json_scalar::text_id;
use clicktally_proto::command::CampaignTerms;
use clicktally_proto::delivery::CampaignState;
use clicktally_proto::identity::id_text::TextId;
use futures::future::join;
use serde::Serialize;
use utoipa::ToSchema;

use clicktally_proto::text::time::format_time;

use super::campaign_body::{Begin, CampaignInput, CampaignOutput, NamedTerms};
use super::campaign_edit::begin_of;
use super::campaign_edit::set;
use super::campaign_pages::page_of;
use super::campaign_view::{CampaignView, unknown};
use super::campaign_warnings::{look_up_advertiser, prepayment_warning, warnings};
use super::etag::{IfMatch, Tagged, tagged};
use super::fields::{PageRequest, invalid};
use crate::access::principal::Advertisers;
use crate::problem::{Problem, ProblemKind};
use crate::request::body_bytes::BodyBytes;
use crate::request::idempotency::idempotency_key;
use crate::request::path_text::PathText;
use crate::request::query::QueryParameters;
use crate::state::ApiState;

#[derive(Debug, Serialize, ToSchema)]
pub struct CampaignPage {
    /// In order of campaign id.
    pub items: Vec<CampaignOutput>,
    /// Send it as `cursor` to get the next page; null on the last page.
    pub next_cursor: Option<String>,
    /// The same as `next_cursor`.
    pub next: Option<String>,
}

/// Create a campaign
///
/// Sets the advertiser, budget, cost per click and delivery of a new campaign. Its currency and its advertiser cannot
/// change later. An `effective_from` in the past bills earlier clicks at these terms. `warnings` names an advertiser
/// that is unknown. Send an `Idempotency-Key` to make retries safe.
#[utoipa::path(
    post, path = "/v1/campaigns", tag = "campaigns", request_body = CampaignInput,
    params(("Idempotency-Key" = Option<String>, Header, description = "a repeat of a request that succeeded gets the same answer")),
    responses(
        (status = 201, body = CampaignOutput),
        (status = 400, body = Problem),
        (status = 409, description = "The campaign already exists, the group is full, or effective_from reaches into a final day", body = Problem),
        (status = 503, description = "The commit timed out; the change may have been applied", body = Problem),
    )
)]
pub async fn create_campaign(
    State(state): State<Arc<ApiState>>,
    headers: HeaderMap,
    body: BodyBytes,
) -> Result<Tagged<CampaignOutput>, Problem> {
    let may_be_a_repeat = idempotency_key(&headers)?.is_some();
    // Revision 0 means that the campaign does not exist yet.
    let named = body.json::<CampaignInput>()?.into_terms(None, Some(0), state.clock.now_ms())?;
    if named.begin(None) == Ok(Begin::Later) {
        let detail = "a campaign has terms from its beginning: create it without effective_from, with a budget of 0 if it \
                      is to start later, and plan its terms with PUT";
        return Err(Problem::invalid(detail).at("effective_from"));
    }
    let create = async {
        let created = set(&state, &named, false, ProblemKind::AlreadyExists).await;
        created.or_else(|problem| {
            let there = CampaignView::look_up(&state, named.terms.campaign_id);
            there.filter(|there| may_be_a_repeat && has_created(&state, &named, there)).ok_or(problem)
        })
    };
    answer_edit(&state, &named, StatusCode::CREATED, create).await
}

/// Makes the edit, and looks its advertiser up meanwhile.
async fn answer_edit(
    state: &Arc<ApiState>,
    asked: &NamedTerms,
    status: StatusCode,
    edit: impl Future<Output = Result<CampaignView, Problem>>,
) -> Result<Tagged<CampaignOutput>, Problem> {
    let (edited, advertiser) = join(edit, look_up_advertiser(state, asked.terms.advertiser_id)).await;
    let edited = edited?;
    let mut output = edited.output(state);
    output.warnings = warnings(asked, &output, edited.campaign.terms.effective_from_ms, &advertiser);
    output.warnings.extend(prepayment_warning(state, &advertiser).await);
    output.warnings.extend(edited.plan_notes);
    Ok(tagged(status, output.revision, output))
}

/// Whether an earlier request for the same campaign has these terms, and nothing has changed them since.
fn has_created(state: &ApiState, wanted: &NamedTerms, there: &CampaignView) -> bool {
    let effective_from_ms = wanted.effective_from_ms.unwrap_or(there.campaign.terms.effective_from_ms);
    there.campaign.terms == CampaignTerms { effective_from_ms, ..wanted.terms.clone() }
        && wanted.delivery.as_ref() == there.delivery.as_deref()
        && wanted.texts.iter().all(|id| state.written(id.id) == id.text)
}

/// Create or update a campaign
///
/// Replaces the campaign's terms now. With a later `effective_from`, it plans the fields that differ from the terms
/// before that time. The currency and the advertiser cannot change. The answer of GET is a valid body. Send `If-Match`
/// to avoid overwriting a concurrent change.
#[utoipa::path(
    put, path = "/v1/campaigns/{campaign_id}", tag = "campaigns", request_body = CampaignInput,
    params(
        ("campaign_id" = String, Path),
        ("If-Match" = Option<String>, Header, description = "the ETag of the revision to replace; *: the campaign must exist, at any revision; without it, any revision, and a campaign that does not exist is created"),
    ),
    responses(
        (status = 200, body = CampaignOutput),
        (status = 400, body = Problem),
        (status = 409, description = "The group is full, the currency or the advertiser would change, or effective_from reaches into a final day", body = Problem),
        (status = 412, description = "The campaign has changed in the meantime", body = Problem),
        (status = 503, description = "The commit timed out; the change may have been applied", body = Problem),
    )
)]
pub async fn put_campaign(
    State(state): State<Arc<ApiState>>,
    PathText(campaign_id): PathText,
    headers: HeaderMap,
    body: BodyBytes,
) -> Result<Tagged<CampaignOutput>, Problem> {
    let campaign = id_of(&campaign_id)?;
    let if_match = IfMatch::of(&headers)?;
    let mut input: CampaignInput = body.json()?;
    if let Some(text) = input.effective_from.as_mut().filter(|_| input.delivery.is_none()) {
        *text = format_time(begin_of(&state, campaign.id, text).await?);
    }
    let terms = input.into_terms(Some(campaign), if_match.revision(), state.clock.now_ms())?;
    let must_exist = if_match == IfMatch::Exists;
    answer_edit(&state, &terms, StatusCode::OK, set(&state, &terms, must_exist, ProblemKind::RevisionMoved)).await
}

/// Get a campaign
///
/// Returns the current and planned terms, and the clicks and spend that the stream has counted. The `ETag` header is
/// the revision.
#[utoipa::path(
    get, path = "/v1/campaigns/{campaign_id}", tag = "campaigns", params(("campaign_id" = String, Path)),
    responses((status = 200, description = "With its ETag", body = CampaignOutput), (status = 404, body = Problem))
)]
pub async fn get_campaign(
    State(state): State<Arc<ApiState>>,
    advertisers: Advertisers,
    PathText(campaign_id): PathText,
) -> Result<Tagged<CampaignOutput>, Problem> {
    let found = CampaignView::look_up(&state, id_of(&campaign_id)?.id);
    let found = found.filter(|found| advertisers.has(found.campaign.terms.advertiser_id));
    Ok(found.ok_or_else(|| unknown(&campaign_id))?.answer(&state, StatusCode::OK))
}

/// List campaigns
///
/// Returns one page of campaigns with their terms. Send `next_cursor` as `cursor` to get the next page.
#[utoipa::path(
    get, path = "/v1/campaigns", tag = "campaigns",
    params(
        ("cursor" = Option<String>, Query, description = "next_cursor of the previous page"),
        ("limit" = Option<u32>, Query, description = "1 to 1,000, default 100"),
        ("state" = Option<String>, Query, description = "only campaigns that are active, paused or archived"),
    ),
    responses((status = 200, body = CampaignPage), (status = 400, body = Problem))
)]
pub async fn list_campaigns(
    State(state): State<Arc<ApiState>>,
    advertisers: Advertisers,
    QueryParameters(mut parameters): QueryParameters,
) -> Result<Json<CampaignPage>, Problem> {
    let only = parameters.remove("state").map(|text| {
        let known = CampaignState::ALL.into_iter().find(|known| known.as_str() == text);
        known.ok_or_else(|| Problem::invalid("state must be active, paused or archived"))
    });
    let only = only.transpose()?;
    let (campaigns, next_cursor) = page_of(&state, &advertisers, only, PageRequest::of(&parameters)?);
    let items = campaigns.iter().map(|campaign| campaign.output(&state)).collect();
    Ok(Json(CampaignPage { items, next: next_cursor.clone(), next_cursor }))
}

pub(super) fn id_of(text: &str) -> Result<TextId, Problem> {
    text_id("campaign_id", text).map_err(invalid("campaign_id"))
}
