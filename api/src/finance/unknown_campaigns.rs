//! `/v1/billing/unknown_campaigns`: the clicks that nobody is billed for, and what finance decides about them.

use std::sync::Arc;

use axum::extract::State;
use axum::http::StatusCode;
use axum::{Extension, Json};
use clicktally_database::DatabaseError;
use clicktally_database::billing::unknown_campaigns::{
    CampaignDecision, Decided, DecisionRefusal, Resolution, decide, find_live_unknown, newest_decisions,
    unknown_campaigns, withdraw,
};
use clicktally_ports::books::BooksError;
use clicktally_proto::identity::id_text::TextId;
use clicktally_proto::text::time::format_time;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::payments::{change_books, name_of, one_line, require_own_books};
use crate::access::principal::{Advertisers, Principal};
use crate::problem::{Problem, ProblemKind};
use crate::queries::history_error::{configured, unavailable, within};
use crate::request::body_bytes::BodyBytes;
use crate::request::page::Limit;
use crate::request::path_text::PathText;
use crate::request::query::QueryParameters;
use crate::state::ApiState;
use crate::text_forms::query_parameters::refuse_unknown;

const LIMIT: Limit = Limit { default: 20, max: 1_000 };
/// The search for a near match costs some milliseconds.
const NEAR_SEARCHES_MAX: usize = 20;

#[derive(Debug, Serialize, ToSchema)]
pub struct UnknownCampaigns {
    /// The valid clicks that had no terms and have no decision, of all names.
    pub open_clicks: i64,
    pub open_names: i64,
    /// The names with the most open clicks.
    pub items: Vec<UnknownCampaign>,
    /// The newest first.
    pub decisions: Vec<Decision>,
}

#[derive(Debug, Serialize, ToSchema)]
pub struct UnknownCampaign {
    /// As the sender wrote it.
    pub campaign_id: String,
    pub clicks: i64,
    /// In UTC.
    pub first_day: String,
    pub last_day: String,
    /// The campaign that the name may mean. It is the name itself if that campaign was created after these clicks.
    pub near_match: Option<String>,
}

#[derive(Debug, Serialize, ToSchema)]
pub struct Decision {
    pub decision_id: String,
    /// Null if the decision is about all names with few clicks.
    pub campaign_id: Option<String>,
    /// Null if the clicks are written off.
    pub assigned_to: Option<String>,
    /// Who pays for assigned clicks.
    pub advertiser_id: Option<String>,
    /// The clicks that were open when the decision was made.
    pub clicks: i64,
    pub first_day: String,
    pub last_day: String,
    pub decided_by: String,
    pub reason: String,
    pub decided_at: String,
    /// Null while the decision is in force.
    pub withdrawn_by: Option<String>,
    pub withdrawn_reason: Option<String>,
}

impl From<CampaignDecision> for Decision {
    fn from(stored: CampaignDecision) -> Decision {
        Decision {
            decision_id: stored.decision_id,
            campaign_id: stored.campaign_id,
            assigned_to: stored.assigned_to,
            advertiser_id: stored.advertiser_id,
            clicks: stored.clicks,
            first_day: stored.first_day.to_string(),
            last_day: stored.last_day.to_string(),
            decided_by: stored.decided_by,
            reason: stored.reason,
            decided_at: format_time(stored.decided_at.timestamp_millis().cast_unsigned()),
            withdrawn_by: stored.withdrawn_by,
            withdrawn_reason: stored.withdrawn_reason,
        }
    }
}

/// List unknown campaigns
///
/// Returns the names whose clicks nobody is billed for, because no campaign had terms for them, and the newest decisions
/// about such clicks.
#[utoipa::path(
    get, path = "/v1/billing/unknown_campaigns", tag = "invoices",
    params(("limit" = Option<u32>, Query, description = "1 to 1,000 names and decisions, default 20")),
    responses(
        (status = 200, body = UnknownCampaigns),
        (status = 400, body = Problem),
        (status = 503, body = Problem),
    )
)]
pub async fn list_unknown_campaigns(
    State(state): State<Arc<ApiState>>,
    QueryParameters(parameters): QueryParameters,
) -> Result<Json<UnknownCampaigns>, Problem> {
    refuse_unknown(&parameters, &["limit"])?;
    let limit = LIMIT.of(&parameters)?;
    let database = configured(state.postgres.as_ref()).map_err(unavailable)?;
    // A search that takes too long is left to the job of the metrics.
    let _late = within(state.query_deadline, find_live_unknown(database)).await;
    let open = within(state.query_deadline, unknown_campaigns(database, None, limit)).await.map_err(unavailable)?;
    let decisions = within(state.query_deadline, newest_decisions(database, limit)).await.map_err(unavailable)?;
    let near = |name: &str| state.near_campaign(name, &Advertisers::of(None));
    let items = open.largest.into_iter().enumerate().map(|(place, name)| UnknownCampaign {
        near_match: (place < NEAR_SEARCHES_MAX).then(|| near(&name.campaign_id)).flatten(),
        campaign_id: name.campaign_id,
        clicks: name.clicks,
        first_day: name.first_day.to_string(),
        last_day: name.last_day.to_string(),
    });
    let decisions = decisions.into_iter().map(Decision::from).collect();
    Ok(Json(UnknownCampaigns { open_clicks: open.clicks, open_names: open.names, items: items.collect(), decisions }))
}

#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct DecisionInput {
    /// The name, as it is listed.
    campaign_id: Option<String>,
    /// The campaign that pays for the clicks. Give this or `write_off`.
    assign_to: Option<String>,
    /// True: nobody pays for the clicks.
    #[serde(default)]
    write_off: bool,
    /// In place of `campaign_id`, for a write-off: every name with at most so many open clicks.
    at_most_clicks: Option<u32>,
    /// Why, in up to 200 characters. It is recorded.
    reason: String,
}

/// Decide about an unknown campaign
///
/// Assigns the open clicks of a name to a campaign, or writes them off. The next nightly run bills assigned clicks, also
/// of final days, by the terms and budgets of their time. Clicks of further days are open again.
#[utoipa::path(
    post, path = "/v1/billing/unknown_campaigns/decisions", tag = "invoices", request_body = DecisionInput,
    responses(
        (status = 201, body = Decision),
        (status = 400, body = Problem),
        (status = 409, description = "No such clicks are open, as after a repeat; or they cannot be billed", body = Problem),
        (status = 503, description = "PostgreSQL did not answer; the decision may have been recorded", body = Problem),
    )
)]
pub async fn decide_unknown_campaign(
    State(state): State<Arc<ApiState>>,
    caller: Option<Extension<Principal>>,
    body: BodyBytes,
) -> Result<(StatusCode, Json<Decision>), Problem> {
    let DecisionInput { campaign_id, assign_to, write_off, at_most_clicks, reason } = body.json()?;
    let id = |field: &str, text: String| {
        TextId::of(text).map_err(|why| Problem::invalid(format!("{field} {why}")).at(field))
    };
    let resolution = match (campaign_id, assign_to, write_off, at_most_clicks) {
        (Some(name), Some(to), false, None) => {
            Resolution::Assign { name: id("campaign_id", name)?, to: id("assign_to", to)? }
        }
        (Some(name), None, true, None) => Resolution::WriteOff { name: id("campaign_id", name)? },
        (None, None, true, Some(clicks_max)) => Resolution::WriteOffSmall { clicks_max },
        _ => {
            return Err(Problem::invalid(
                "give campaign_id with either assign_to or write_off, or at_most_clicks with write_off",
            ));
        }
    };
    let (by, reason) = (name_of(caller), one_line("reason", &reason)?);
    let database = require_own_books(&state).await?;
    Ok((StatusCode::CREATED, recorded(&state, decide(database, &resolution, (&by, &reason))).await?))
}

#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct WithdrawalInput {
    /// Why, in up to 200 characters. It is recorded.
    reason: String,
}

/// Withdraw a decision
///
/// Opens the clicks of a decision again. If they were billed, the next nightly run gives the amount back.
#[utoipa::path(
    post, path = "/v1/billing/unknown_campaigns/decisions/{decision_id}/withdraw", tag = "invoices", request_body = WithdrawalInput,
    params(("decision_id" = String, Path)),
    responses(
        (status = 200, description = "The request is safe to retry", body = Decision),
        (status = 400, body = Problem),
        (status = 404, body = Problem),
        (status = 409, description = "The archive files of the clicks have expired", body = Problem),
        (status = 503, description = "PostgreSQL did not answer; the decision may have been withdrawn", body = Problem),
    )
)]
pub async fn withdraw_decision(
    State(state): State<Arc<ApiState>>,
    caller: Option<Extension<Principal>>,
    PathText(decision_id): PathText,
    body: BodyBytes,
) -> Result<Json<Decision>, Problem> {
    let decision_id =
        decision_id.parse().map_err(|_| Problem::new(ProblemKind::NotFound, "there is no such decision"))?;
    let (by, reason) = (name_of(caller), one_line("reason", &body.json::<WithdrawalInput>()?.reason)?);
    let database = require_own_books(&state).await?;
    recorded(&state, withdraw(database, decision_id, (&by, &reason))).await
}

async fn recorded(
    state: &ApiState,
    change: impl Future<Output = Result<Decided, DatabaseError>>,
) -> Result<Json<Decision>, Problem> {
    let change = async { change.await.map_err(|error| BooksError::Unavailable(error.into())) };
    let problem = |refusal: DecisionRefusal| match refusal {
        DecisionRefusal::NoCampaign(_) => Problem::invalid(refusal.to_string()).at("assign_to"),
        DecisionRefusal::NoDecision(_) => Problem::new(ProblemKind::NotFound, refusal.to_string()),
        _ => Problem::new(ProblemKind::BooksRefuse, refusal.to_string()),
    };
    Ok(Json(change_books(state, change).await?.map_err(problem)?.into()))
}
