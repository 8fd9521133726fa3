//! `GET /v1/budget/top_risk`: where the most money may be spent unseen.

use std::sync::Arc;

use axum::Json;
use axum::extract::State;
use serde::Serialize;
use utoipa::ToSchema;

use super::post_check::decision_text;
use crate::problem::Problem;
use crate::request::page::Limit;
use crate::request::query::QueryParameters;
use crate::state::ApiState;
use crate::text_forms::money_body::MoneyBody;
use crate::text_forms::query_parameters::refuse_unknown;

const LIMIT: Limit = Limit { default: 20, max: 1_000 };

#[derive(Debug, Serialize, ToSchema)]
pub struct TopRisk {
    /// By currency, the most at risk first.
    pub campaigns: Vec<CampaignAtRisk>,
}

#[derive(Debug, Serialize, ToSchema)]
pub struct CampaignAtRisk {
    pub campaign_id: String,
    /// Spend that may not be counted yet, plus leased amounts.
    pub at_risk: MoneyBody,
    /// As last answered: serve, throttle or pause.
    pub decision: &'static str,
    pub reason: &'static str,
}

/// List the campaigns with the most spend at risk
///
/// Covers the campaigns that ad servers checked on this node in the last minute. Spend at risk is spend that may not be
/// counted yet, plus leased amounts.
#[utoipa::path(
    get, path = "/v1/budget/top_risk", tag = "budget",
    params(("limit" = Option<u32>, Query, description = "how many campaigns of each currency: 1 to 1,000, default 20")),
    responses(
        (status = 200, body = TopRisk),
        (status = 400, body = Problem),
    )
)]
pub async fn top_risk(
    State(state): State<Arc<ApiState>>,
    QueryParameters(parameters): QueryParameters,
) -> Result<Json<TopRisk>, Problem> {
    refuse_unknown(&parameters, &["limit"])?;
    let found = state.budget.most_at_risk(LIMIT.of(&parameters)? as usize);
    let campaigns = found.into_iter().map(|campaign| CampaignAtRisk {
        campaign_id: state.written(campaign.campaign_id),
        at_risk: campaign.at_risk.into(),
        decision: decision_text(campaign.last.decision),
        reason: campaign.last.reason,
    });
    Ok(Json(TopRisk { campaigns: campaigns.collect() }))
}
