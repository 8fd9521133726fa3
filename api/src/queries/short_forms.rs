//! The same counts under the paths and in the shapes of the documents that describe this problem without `/v1`.

use std::sync::Arc;

use axum::Json;
use axum::extract::State;
use serde::Serialize;
use utoipa::ToSchema;

use super::{aggregated_count, top_k};
use crate::access::principal::Tenant;
use crate::problem::Problem;
use crate::request::path_text::PathText;
use crate::request::query::QueryParameters;
use crate::state::ApiState;

#[derive(Debug, Serialize, ToSchema)]
pub struct AdClicks {
    pub ad_id: String,
    pub count: u64,
    /// As it was asked for. Left out if it was not.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub filter_id: Option<String>,
}

/// Count the clicks of an ad (short form)
///
/// Returns only the ad id and its count. `GET /v1/ads/{ad_id}/aggregated_count` also reports whether the count is
/// final.
#[utoipa::path(
    get, path = "/ads/{ad_id}/aggregated_count", tag = "queries",
    params(
        ("ad_id" = String, Path),
        ("from" = Option<String>, Query, description = "as for /v1/ads/{ad_id}/aggregated_count"),
        ("to" = Option<String>, Query, description = "exclusive"),
        ("last_minutes" = Option<u32>, Query, description = "instead of from and to"),
        ("filter_id" = Option<String>, Query, description = "such as country:US"),
    ),
    responses(
        (status = 200, description = "The count; the /v1 route returns more fields", body = AdClicks),
        (status = 400, body = Problem),
        (status = 409, description = "As for /v1/ads/{ad_id}/aggregated_count", body = Problem),
        (status = 410, description = "As for /v1/ads/{ad_id}/aggregated_count", body = Problem),
        (status = 503, description = "As for /v1/ads/{ad_id}/aggregated_count", body = Problem),
    )
)]
pub async fn short_aggregated_count(
    state: State<Arc<ApiState>>,
    tenant: Tenant,
    ad_id: PathText,
    parameters: QueryParameters,
) -> Result<Json<AdClicks>, Problem> {
    let filter_id = parameters.0.get("filter_id").cloned();
    let Json(answer) = aggregated_count::aggregated_count(state, tenant, ad_id, parameters).await?;
    Ok(Json(AdClicks { ad_id: answer.ad_id, count: answer.click_count, filter_id }))
}

/// List the most clicked ads (short form)
///
/// Returns a plain array of ad ids and counts, most clicks first. `GET /v1/ads/top_k` also reports the window and
/// whether the counts are final.
#[utoipa::path(
    get, path = "/ads/popular_ads", tag = "queries",
    params(
        ("window_size" = Option<u32>, Query, description = "minutes, 1 to 15, default 1"),
        ("top_n" = Option<u32>, Query, description = "1 to 1,000, default 100"),
    ),
    responses(
        (status = 200, description = "Most clicks first; the /v1 route returns more fields", body = Vec<AdClicks>),
        (status = 400, body = Problem),
        (status = 503, description = "As for /v1/ads/popular_ads", body = Problem),
    )
)]
pub async fn short_popular_ads(
    state: State<Arc<ApiState>>,
    tenant: Tenant,
    parameters: QueryParameters,
) -> Result<Json<Vec<AdClicks>>, Problem> {
    let Json(answer) = top_k::popular_ads(state, tenant, parameters).await?;
    let ads = answer.ads.into_iter().map(|ad| AdClicks { ad_id: ad.ad_id, count: ad.click_count, filter_id: None });
    Ok(Json(ads.collect()))
}
