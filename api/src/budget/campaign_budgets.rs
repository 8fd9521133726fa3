//! `GET /v1/budget/campaigns`: many campaigns, each with its name, its state and the status of its budget.

use std::sync::Arc;

use axum::Json;
use axum::extract::State;
use clicktally_capture::json_scalar::text_id;
use clicktally_proto::identity::id_text::TextId;
use clicktally_proto::identity::ids::CampaignId;
use serde::Serialize;
use utoipa::ToSchema;

use super::post_check::{TimeTexts, check_closed};
use super::status::BudgetStatus;
use crate::access::principal::Advertisers;
use crate::catalogue::campaign_pages::page_of;
use crate::catalogue::fields::PageRequest;
use crate::problem::Problem;
use crate::request::query::QueryParameters;
use crate::state::ApiState;

#[derive(Debug, Default, Serialize, ToSchema)]
pub struct CampaignBudgetPage {
    /// In the order of `GET /v1/campaigns`.
    pub items: Vec<CampaignBudget>,
    /// Send it as `cursor` to get the next page; null on the last page.
    pub next_cursor: Option<String>,
    /// The same as `next_cursor`.
    pub next: Option<String>,
}

#[derive(Debug, Serialize, ToSchema)]
pub struct CampaignBudget {
    pub name: String,
    pub advertiser_id: String,
    /// active, paused or archived.
    pub state: &'static str,
    #[serde(flatten)]
    pub status: BudgetStatus,
}

/// List campaigns with their budget status
///
/// Returns one page of campaigns, each with its name, its state, and all that `GET /v1/campaigns/{campaign_id}/budget`
/// returns: what is spent and left, today's plan, and the reason of the current decision.
#[utoipa::path(
    get, path = "/v1/budget/campaigns", tag = "budget",
    params(
        ("advertiser_id" = Option<String>, Query, description = "only those of one advertiser"),
        ("cursor" = Option<String>, Query, description = "next_cursor of the previous page"),
        ("limit" = Option<u32>, Query, description = "1 to 1,000, default 100"),
    ),
    responses((status = 200, body = CampaignBudgetPage), (status = 400, body = Problem))
)]
pub async fn list_budgets(
    State(state): State<Arc<ApiState>>,
    advertisers: Advertisers,
    QueryParameters(mut parameters): QueryParameters,
) -> Result<Json<CampaignBudgetPage>, Problem> {
    let advertiser = parameters.remove("advertiser_id").map(|id| text_id("advertiser_id", &id)).transpose();
    let advertiser = advertiser.map_err(Problem::invalid)?.map(|id| id.id);
    let page = PageRequest::of(&parameters)?;
    if advertiser.is_some_and(|advertiser| !advertisers.has(advertiser)) {
        return Ok(Json(CampaignBudgetPage::default()));
    }
    let (api, advertisers) = (Arc::clone(&state), advertiser.map_or(advertisers, Advertisers::only));
    state.heavy_reads.run(move || Json(budgets_of(&api, &advertisers, page))).await
}

fn budgets_of(state: &ApiState, advertisers: &Advertisers, page: PageRequest) -> CampaignBudgetPage {
    let (campaigns, next_cursor) = page_of(state, advertisers, None, page);
    let ids: Vec<CampaignId> = campaigns.iter().map(|view| view.campaign.terms.campaign_id).collect();
    let (answers, now_ms) = check_closed(state, &ids);
    let mut times = TimeTexts::default();
    let items = campaigns.iter().zip(answers).filter_map(|(view, answer)| {
        let terms = &view.campaign.terms;
        let campaign = TextId { id: terms.campaign_id, text: state.written(terms.campaign_id) };
        Some(CampaignBudget {
            name: terms.name.clone(),
            advertiser_id: state.written(terms.advertiser_id),
            state: view.state.as_str(),
            status: BudgetStatus::of(state, &campaign, answer, now_ms, &mut times)?,
        })
    });
    CampaignBudgetPage { items: items.collect(), next: next_cursor.clone(), next_cursor }
}
