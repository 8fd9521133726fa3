//! `GET /v1/campaigns/{campaign_id}/history`: every revision of a campaign's terms.

use std::sync::Arc;

use axum::Json;
use axum::extract::State;
use clicktally_database::catalog::campaign_history::{HistoryQuery, TermsRevision, campaign_history};
use clicktally_proto::identity::ids::CampaignId;
use clicktally_proto::money::Money;
use clicktally_state::group_state::GroupState;
use serde::Serialize;
use utoipa::ToSchema;

use super::campaign_body::TermsOutput;
use super::orders::known_campaign;
use super::postgres::database;
use crate::access::principal::Tenant;
use crate::problem::Problem;
use crate::queries::history_error::{unavailable, within};
use crate::request::page::{Limit, cut_page, read_cursor};
use crate::request::path_text::PathText;
use crate::request::query::QueryParameters;
use crate::state::ApiState;
use crate::text_forms::money_body::MoneyBody;
use crate::text_forms::query_parameters::refuse_unknown;

#[derive(Debug, Serialize, ToSchema)]
pub struct CampaignHistoryPage {
    /// Newest first.
    pub items: Vec<CampaignRevision>,
    /// Send it as `cursor` to get the next page; null on the last page.
    pub next_cursor: Option<String>,
    /// The same as `next_cursor`.
    pub next: Option<String>,
}

#[derive(Debug, Serialize, ToSchema)]
pub struct CampaignRevision {
    /// A cluster that is restored or founded anew counts from its own start.
    pub revision: u64,
    #[serde(flatten)]
    pub terms: TermsOutput,
    /// That of `delivery`. Null: only the whole budget counts.
    pub daily_budget: Option<MoneyBody>,
    /// The campaign had been stopped for so long that the clicks under this revision are given away.
    pub is_stopped: bool,
}

/// List the history of a campaign
///
/// Returns one page of the terms that the campaign has had, beginning with those in force. Planned terms are listed
/// once they are in force.
#[utoipa::path(
    get, path = "/v1/campaigns/{campaign_id}/history", tag = "campaigns",
    params(
        ("campaign_id" = String, Path),
        ("cursor" = Option<String>, Query, description = "next_cursor of the previous page"),
        ("limit" = Option<u32>, Query, description = "1 to 1,000, default 100"),
    ),
    responses(
        (status = 200, body = CampaignHistoryPage),
        (status = 404, body = Problem),
        (status = 503, description = "PostgreSQL did not answer", body = Problem),
    )
)]
pub async fn list_campaign_history(
    State(state): State<Arc<ApiState>>,
    tenant: Tenant,
    PathText(campaign): PathText,
    QueryParameters(parameters): QueryParameters,
) -> Result<Json<CampaignHistoryPage>, Problem> {
    refuse_unknown(&parameters, &["cursor", "limit"])?;
    let limit = Limit::STANDARD.of(&parameters)? as usize;
    let before = read_cursor(&parameters, |cursor| cursor.parse::<i64>().ok())?.unwrap_or(i64::MAX);
    let campaign_id = known_campaign(&state, tenant, &campaign).await?;
    let query = HistoryQuery { campaign_id, advertiser_id: tenant.0, before, limit: limit + 1 };
    let mut found = revisions(&state, query).await?;
    let next = cut_page(&mut found, limit, |(position, _)| position.to_string());
    let items = found.into_iter().map(|(_, past)| output(&state, past)).collect();
    Ok(Json(CampaignHistoryPage { items, next_cursor: next.clone(), next }))
}

/// Newest first, each with its position.
pub(super) async fn revisions(api: &ApiState, query: HistoryQuery) -> Result<Vec<(i64, TermsRevision)>, Problem> {
    // The replica is read first: it forgets terms only after PostgreSQL has them.
    let of_replica = api.replica_of(query.campaign_id)?.read(|group| held_revisions(group, query.campaign_id));
    let history = campaign_history(database(api)?, api.cluster_id(), query, of_replica);
    within(api.query_deadline, history).await.map_err(unavailable)
}

/// The terms in force, and the replaced ones that wait for PostgreSQL.
fn held_revisions(state: &GroupState, campaign_id: CampaignId) -> Vec<TermsRevision> {
    let replaced = state.replaced_terms().iter().map(|(revision, terms)| (*revision, &**terms));
    let in_force = state.campaign(campaign_id).map(|campaign| (campaign.revision, &campaign.terms));
    let own = replaced.chain(in_force).filter(|(_, terms)| terms.campaign_id == campaign_id);
    own.map(|(revision, terms)| {
        let delivery = state.delivery_of(campaign_id, revision).map(Arc::as_ref).cloned();
        TermsRevision { revision, terms: terms.clone(), delivery, is_stopped: state.is_stopped(campaign_id, revision) }
    })
    .collect()
}

fn output(api: &ApiState, TermsRevision { revision, terms, delivery, is_stopped }: TermsRevision) -> CampaignRevision {
    let daily_micros = delivery.as_ref().and_then(|delivery| delivery.daily_budget_micros);
    CampaignRevision {
        revision,
        is_stopped,
        terms: TermsOutput::of(&terms, delivery.as_ref(), |id| api.written(id)),
        daily_budget: daily_micros.map(|amount_micros| Money { amount_micros, currency: terms.currency }.into()),
    }
}
