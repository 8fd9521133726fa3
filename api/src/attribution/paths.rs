//! `GET /v1/attribution/paths`: the sequences of campaigns that most often led to a conversion.

use std::sync::Arc;

use axum::Json;
use axum::extract::State;
use clicktally_database::reports::read::attribution::{CommonPath, common_paths};
use serde::Serialize;
use utoipa::ToSchema;

use super::get_attribution::DEADLINE;
use super::question::{advertiser_of, days_of, goal_of};
use crate::access::principal::Tenant;
use crate::problem::Problem;
use crate::queries::history_error::{configured, unavailable, with_files, within};
use crate::request::page::Limit;
use crate::request::query::QueryParameters;
use crate::state::ApiState;
use crate::text_forms::query_parameters::refuse_unknown;

const LIMIT: Limit = Limit { default: 10, max: 100 };

#[derive(Debug, Serialize, ToSchema)]
pub struct ConversionPaths {
    /// The most common first.
    pub items: Vec<ConversionPath>,
}

#[derive(Debug, Serialize, ToSchema)]
pub struct ConversionPath {
    /// Oldest first, and at most the last ten. Clicks in a row on one campaign are one step.
    pub path: Vec<PathStep>,
    pub conversions: i64,
}

#[derive(Debug, Serialize, ToSchema)]
pub struct PathStep {
    pub campaign_id: String,
    pub campaign_name: Option<String>,
}

impl From<CommonPath> for ConversionPath {
    fn from(CommonPath { campaigns, campaign_names, conversions }: CommonPath) -> ConversionPath {
        let steps = campaigns.into_iter().zip(campaign_names);
        let path = steps.map(|(campaign_id, campaign_name)| PathStep { campaign_id, campaign_name }).collect();
        ConversionPath { path, conversions }
    }
}

/// List the most common paths to a conversion
///
/// Returns the sequences of campaigns that users clicked before they converted. Each day keeps its 100 most common
/// paths, so rarer ones are counted too low.
#[utoipa::path(
    get, path = "/v1/attribution/paths", tag = "attribution",
    params(
        ("advertiser_id" = Option<String>, Query, description = "required, except for the role advertiser"),
        ("from" = String, Query, description = "the first day of conversions, such as 2026-12-01, in UTC"),
        ("to" = String, Query, description = "a day; exclusive"),
        ("goal" = Option<String>, Query, description = "only the conversions with this goal; without it, all"),
        ("limit" = Option<u32>, Query, description = "1 to 100, default 10"),
    ),
    responses(
        (status = 200, body = ConversionPaths),
        (status = 404, description = "The caller is another advertiser", body = Problem),
        (status = 503, description = "PostgreSQL did not answer", body = Problem),
    )
)]
pub async fn list_conversion_paths(
    State(state): State<Arc<ApiState>>,
    tenant: Tenant,
    QueryParameters(parameters): QueryParameters,
) -> Result<Json<ConversionPaths>, Problem> {
    refuse_unknown(&parameters, &["advertiser_id", "from", "to", "goal", "limit"])?;
    let limit = LIMIT.of(&parameters)?;
    let advertiser = advertiser_of(&state, tenant, parameters.get("advertiser_id"))?;
    let days = days_of(&parameters)?;
    let goal = goal_of(&parameters).map_err(Problem::invalid)?;
    let database = configured(state.postgres.as_ref()).map_err(unavailable)?;
    let (deadline, days, goal) = (DEADLINE.max(state.query_deadline), &days, &goal);
    let read = |reports| async move {
        within(deadline, common_paths(&reports, advertiser.id, days.clone(), goal, limit)).await
    };
    let paths = with_files(&state.heavy_reads, database, true, read).await?;
    Ok(Json(ConversionPaths { items: paths.map_err(unavailable)?.into_iter().map(ConversionPath::from).collect() }))
}
