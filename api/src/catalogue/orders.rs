//! `/v1/campaigns/{campaign_id}/order`: how the books of an advertiser name a campaign. Kept in PostgreSQL, guarded by
//! revision (ETag / If-Match).

use std::sync::Arc;

use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use clicktally_capture::json_scalar::text_id;
use clicktally_database::catalog::{CampaignOrder, Order, campaign_order, set_order};
use clicktally_proto::identity::ids::CampaignId;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::campaign_view::{CampaignView, unknown};
use super::etag::{IfMatch, Tagged, tagged};
use super::fields::printable;
use super::postgres::database;
use crate::access::principal::Tenant;
use crate::cluster::own_writes::catch_up;
use crate::problem::{Problem, ProblemKind};
use crate::queries::history_error::{unavailable, within};
use crate::request::body_bytes::BodyBytes;
use crate::request::path_text::PathText;
use crate::state::ApiState;

/// Invoices show both on each line of the campaign. One that is null, empty or left out is not shown.
#[derive(Debug, Clone, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct OrderBody {
    /// The buyer's number of the order, such as `IO-2026-114`.
    pub insertion_order: Option<String>,
    /// The part of that order which the campaign delivers.
    pub line_item: Option<String>,
}

/// Get the insertion order of a campaign
///
/// Returns the insertion order and line item that invoices show for this campaign. The `ETag` header is the revision.
#[utoipa::path(
    get, path = "/v1/campaigns/{campaign_id}/order", tag = "campaigns", params(("campaign_id" = String, Path)),
    responses(
        (status = 200, description = "With its ETag", body = OrderBody),
        (status = 404, body = Problem),
        (status = 503, description = "PostgreSQL did not answer", body = Problem),
    )
)]
pub async fn get_order(
    State(state): State<Arc<ApiState>>,
    tenant: Tenant,
    PathText(campaign): PathText,
) -> Result<Tagged<OrderBody>, Problem> {
    let campaign_id = known_campaign(&state, tenant, &campaign).await?;
    within(state.query_deadline, campaign_order(database(&state)?, campaign_id)).await.map(answer).map_err(unavailable)
}

/// Set the insertion order of a campaign
///
/// Invoices issued from now on show this insertion order and line item, even if they bill earlier clicks.
#[utoipa::path(
    put, path = "/v1/campaigns/{campaign_id}/order", tag = "campaigns", request_body = OrderBody,
    params(
        ("campaign_id" = String, Path),
        ("If-Match" = Option<String>, Header, description = "the ETag of the revision to replace; without it, any revision"),
    ),
    responses(
        (status = 200, description = "With its ETag", body = OrderBody),
        (status = 404, body = Problem),
        (status = 412, description = "The order has changed in the meantime", body = Problem),
        (status = 503, description = "PostgreSQL did not answer; the change may have been made", body = Problem),
    )
)]
pub async fn put_order(
    State(state): State<Arc<ApiState>>,
    PathText(campaign): PathText,
    headers: HeaderMap,
    body: BodyBytes,
) -> Result<Tagged<OrderBody>, Problem> {
    let order = body.json::<OrderBody>()?.checked().map_err(Problem::invalid)?;
    let precondition = IfMatch::of(&headers)?.into();
    let campaign_id = known_campaign(&state, Tenant::default(), &campaign).await?;
    let change = set_order(database(&state)?, state.cluster_id(), campaign_id, order, precondition);
    within(state.query_deadline, change).await.map_err(unavailable)?.map(answer).map_err(|revision| {
        let detail = format!("the order of campaign {campaign} is at revision {revision}: read it again");
        Problem::new(ProblemKind::RevisionMoved, detail)
    })
}

impl OrderBody {
    fn checked(self) -> Result<Order, String> {
        let checked = |field: &str, text: Option<String>| {
            text.filter(|text| !text.trim().is_empty()).map(|text| printable(field, text)).transpose()
        };
        Ok(Order {
            insertion_order: checked("insertion_order", self.insertion_order)?,
            line_item: checked("line_item", self.line_item)?,
        })
    }
}

pub(super) async fn known_campaign(state: &ApiState, tenant: Tenant, text: &str) -> Result<CampaignId, Problem> {
    let campaign = text_id("campaign_id", text).map_err(Problem::invalid)?;
    // Another node may have created the campaign a moment ago.
    catch_up(state.replica_of(campaign.id)?).await;
    state.require_own_id(&campaign)?;
    let is_known = CampaignView::look_up(state, campaign.id).is_some() && state.shows(tenant, campaign.id);
    if is_known { Ok(campaign.id) } else { Err(unknown(text)) }
}

fn answer(CampaignOrder { order, revision }: CampaignOrder) -> Tagged<OrderBody> {
    tagged(StatusCode::OK, revision, OrderBody { insertion_order: order.insertion_order, line_item: order.line_item })
}
