//! `GET /v1/campaigns/{campaign_id}/budget`: where the money of one campaign is, and what the budget lane says of it.

use std::sync::Arc;

use axum::Json;
use axum::extract::State;
use chrono::{DateTime, Days};
use clicktally_budget::BudgetAnswer;
use clicktally_capture::json_scalar::text_id;
use clicktally_proto::account::Amounts;
use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::identity::id_text::TextId;
use clicktally_proto::money::{Micros, Money};
use clicktally_proto::text::time::format_time;
use clicktally_state::catalogue::{Campaign, Delivered, TotalBudget};
use serde::Serialize;
use utoipa::ToSchema;

use super::post_check::{BudgetAnswerBody, TimeTexts, check_closed, decision_text, to_body};
use super::risk_body::RiskBody;
use crate::access::principal::Tenant;
use crate::catalogue::campaign_view::unknown;
use crate::problem::Problem;
use crate::request::path_text::PathText;
use crate::state::ApiState;
use crate::text_forms::money_body::MoneyBody;

/// Billed days count with their bills, and all other clicks as their bills will charge them.
#[derive(Debug, Serialize, ToSchema)]
pub struct BudgetStatus {
    pub budget: MoneyBody,
    /// What the campaign is billed, or will be. It leaves out invalid clicks, and those that are given away.
    pub spent: MoneyBody,
    /// What the valid clicks would cost if none were given away.
    pub gross_spent: MoneyBody,
    /// The part of `gross_spent` that is not billed, such as the clicks beyond a budget.
    pub given_away: MoneyBody,
    /// Clicks from this time on are given away, because the campaign is stopped, or will be. Null: they are billed.
    pub free_from: Option<String>,
    /// The part of `spent` that is for late and imported clicks.
    pub billed_late: MoneyBody,
    /// The price of clicks that verdicts call invalid, as it was charged.
    pub given_back: MoneyBody,
    pub given_back_clicks: u64,
    /// What ad servers hold as leases. `remaining` is what is left without it.
    pub leased: MoneyBody,
    /// Null if the campaign is always shown and has no budget for the day.
    pub today: Option<DayStatus>,
    /// What this node has answered lately, newest first. A decision is listed once for as long as its reason holds.
    pub decisions: Vec<PastDecision>,
    /// What a budget check answers now.
    #[serde(flatten)]
    pub answer: BudgetAnswerBody,
}

#[derive(Debug, Serialize, ToSchema)]
pub struct PastDecision {
    pub since: String,
    /// serve, throttle or pause.
    pub decision: &'static str,
    pub reason: &'static str,
}

/// The present day in the campaign's time zone.
#[derive(Debug, Serialize, ToSchema)]
pub struct DayStatus {
    pub date: String,
    pub spent: MoneyBody,
    /// The most that the day's clicks may cost. Null if only the whole budget counts.
    pub budget: Option<MoneyBody>,
    /// What pacing wants to spend on the whole day, and by now. Null without pacing.
    pub planned: Option<MoneyBody>,
    pub planned_by_now: Option<MoneyBody>,
}

impl DayStatus {
    fn of(delivered: &Delivered, campaign: &Campaign, total: TotalBudget, now_ms: UnixMillis) -> DayStatus {
        let money = |amount_micros: Micros| Money { amount_micros, currency: campaign.terms.currency }.into();
        let day = delivered.delivery.day_at(now_ms);
        let date = DateTime::UNIX_EPOCH.date_naive().checked_add_days(Days::new(day.0.into()));
        let plan = delivered.plan(total, now_ms);
        DayStatus {
            date: date.unwrap_or_default().to_string(),
            spent: money(delivered.spent_on_day_of(now_ms)),
            budget: delivered.delivery.daily_budget_micros.map(money),
            planned: plan.map(|plan| money(plan.budget_micros)),
            planned_by_now: plan.map(|plan| money(plan.planned_micros(now_ms))),
        }
    }
}

/// Get the budget status of a campaign
///
/// Returns the budget, the spent, leased and credited amounts, the current decision, and this node's recent decisions.
/// Clicks that are given away use up nothing. Late and imported clicks count at once.
#[utoipa::path(
    get, path = "/v1/campaigns/{campaign_id}/budget", tag = "budget", params(("campaign_id" = String, Path)),
    responses(
        (status = 200, body = BudgetStatus),
        (status = 404, description = "The campaign does not exist", body = Problem),
    )
)]
pub async fn budget_status(
    State(state): State<Arc<ApiState>>,
    tenant: Tenant,
    PathText(campaign_id): PathText,
) -> Result<Json<BudgetStatus>, Problem> {
    let campaign = text_id("campaign_id", &campaign_id).map_err(Problem::invalid)?;
    if !state.shows(tenant, campaign.id) {
        return Err(unknown(&campaign_id));
    }
    let (mut answers, now_ms) = check_closed(&state, &[campaign.id]);
    let status = BudgetStatus::of(&state, &campaign, answers.remove(0), now_ms, &mut TimeTexts::default());
    status.map(Json).ok_or_else(|| unknown(&campaign_id))
}

impl BudgetStatus {
    /// `answer`: that of a check at `now_ms`. `None` if the campaign does not exist.
    pub(super) fn of(
        state: &ApiState,
        campaign: &TextId,
        answer: BudgetAnswer,
        now_ms: UnixMillis,
        times: &mut TimeTexts,
    ) -> Option<BudgetStatus> {
        let risk = RiskBody::of(&answer);
        let decisions = state.budget.last_decisions(campaign.id).into_iter().map(|past| PastDecision {
            since: format_time(past.since_ms),
            decision: decision_text(past.decision),
            reason: past.reason,
        });
        let decisions = decisions.collect();
        let answer = to_body(campaign, answer, risk, now_ms, times);
        state.group_of(campaign.id)?.read(|state| {
            let known = state.campaign(campaign.id)?;
            let money = |amount_micros: Micros| Money { amount_micros, currency: known.terms.currency }.into();
            let Amounts {
                billed_micros: spent_micros,
                gross_micros,
                late_micros,
                given_back_micros,
                given_back_clicks,
            } = state.amounts(known);
            let today = |delivered: &Arc<Delivered>| DayStatus::of(delivered, known, state.paced_budget(known), now_ms);
            Some(BudgetStatus {
                budget: money(known.terms.budget_micros),
                spent: money(spent_micros),
                gross_spent: money(gross_micros),
                given_away: money(gross_micros.saturating_sub(spent_micros).max(0)),
                free_from: state.free_from_ms(campaign.id).map(format_time),
                billed_late: money(late_micros.min(spent_micros)),
                given_back: money(given_back_micros),
                given_back_clicks: given_back_clicks.unsigned_abs(),
                leased: money(state.leased_micros(campaign.id)),
                today: state.delivered(campaign.id).map(today),
                decisions,
                answer,
            })
        })
    }
}
