//! `POST /v1/budget/check`: one or many campaigns, one answer each.

use crate::access::principal::Advertisers;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use axum::Json;
use axum::extract::State;
use axum::http::{HeaderMap, header};
use axum::response::{IntoResponse, Response};
use clicktally_budget::compact::{CAMPAIGNS_MAX, COMPACT_TYPE, CompactAnswer, CompactQuestion};
use clicktally_budget::{BudgetAnswer, BudgetDecision, LaneFailure, close, close_missing};
use clicktally_capture::json_scalar::Scalar;
use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::identity::id_text::TextId;
use clicktally_proto::identity::ids::CampaignId;
use clicktally_proto::money::Money;
use clicktally_proto::text::time::format_time;
use prost::Message;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::check_metrics::BUDGET_CHECK;
use super::risk_body::RiskBody;
use crate::problem::Problem;
use crate::request::body_bytes::BodyBytes;
use crate::state::ApiState;
use crate::text_forms::money_body::MoneyBody;

#[derive(Debug, Default, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct BudgetCheck {
    pub campaign_id: Option<Scalar>,
    /// 1 to 1,000 ids.
    pub campaign_ids: Option<Vec<Scalar>>,
    /// Adds `risk` to each answer, which nearly doubles its size.
    #[serde(default)]
    pub explain: bool,
}

/// The answer about one campaign.
#[derive(Debug, Serialize, ToSchema)]
pub struct BudgetAnswerBody {
    pub campaign_id: String,
    /// serve, throttle or pause.
    pub decision: &'static str,
    /// With throttle: how many of a thousand impressions to serve.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub serve_permille: Option<u16>,
    pub remaining: Option<MoneyBody>,
    /// The most that a click costs now. Size leases by it. Null if the campaign is not known.
    pub cost_per_click: Option<MoneyBody>,
    /// Spend that may go uncounted until this decision expires, plus leased amounts.
    pub at_risk: Option<MoneyBody>,
    /// What `at_risk` is made of. A check has it with `explain`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub risk: Option<RiskBody>,
    #[schema(value_type = Option<String>)]
    pub as_of: Option<Arc<str>>,
    pub staleness_ms: Option<u64>,
    /// From this time on, by this node's clock, the answer means pause.
    #[schema(value_type = String)]
    pub expires_at: Arc<str>,
    /// How long the decision is valid, measured from when the request was sent. Use this if clocks may differ.
    pub valid_for_ms: u64,
    /// If no node can be reached then, serve at most half of the impressions for so much longer, and then none.
    pub grace_ms: u64,
    pub reason: &'static str,
}

#[derive(Debug, Serialize, ToSchema)]
pub struct BudgetAnswers {
    /// In the order asked.
    pub results: Vec<BudgetAnswerBody>,
}

/// Check whether campaigns may be served
///
/// Returns `serve`, `throttle` or `pause` for each of up to 1,000 campaigns. Cache a decision for at most
/// `valid_for_ms`. The check fails closed: an unknown campaign or stale counts give `pause`. For large batches, ad
/// servers can send Protobuf: see `proto/schema/budget.proto`.
#[utoipa::path(
    post, path = "/v1/budget/check", tag = "budget", request_body = BudgetCheck,
    responses(
        (status = 200, description = "One decision per campaign; pause if its state is unknown", body = BudgetAnswers),
        (status = 400, body = Problem),
    )
)]
pub async fn check_budget(
    State(state): State<Arc<ApiState>>,
    advertisers: Advertisers,
    headers: HeaderMap,
    BodyBytes(body): BodyBytes,
) -> Result<Response, Problem> {
    let started = state.clock.monotonic();
    let is_compact = headers.get(header::CONTENT_TYPE).is_some_and(|kind| kind.as_bytes() == COMPACT_TYPE.as_bytes());
    let response = if is_compact {
        check_compactly(&state, &advertisers, &body)?
    } else {
        check_as_json(&state, &advertisers, &body)?
    };
    BUDGET_CHECK.observe(state.clock.monotonic().saturating_sub(started).as_secs_f64());
    Ok(response)
}

fn check_as_json(state: &ApiState, advertisers: &Advertisers, body: &[u8]) -> Result<Response, Problem> {
    let CheckQuery { asked, is_explained } = read_question(body).map_err(Problem::invalid)?;
    let campaigns: Vec<CampaignId> = asked.iter().map(|campaign| campaign.id).collect();
    let (answers, now_ms) = check_listed(state, advertisers, &campaigns);
    let mut times = TimeTexts::default();
    let answers = asked.iter().zip(answers);
    let results = answers.map(|(campaign, answer)| {
        let risk = if is_explained { RiskBody::of(&answer) } else { None };
        to_body(campaign, answer, risk, now_ms, &mut times)
    });
    Ok(Json(BudgetAnswers { results: results.collect() }).into_response())
}

fn check_compactly(state: &ApiState, advertisers: &Advertisers, body: &[u8]) -> Result<Response, Problem> {
    let question = CompactQuestion::decode(body);
    let campaigns = question.map_err(|error| Problem::invalid(format!("no CompactQuestion: {error}")))?.campaign_ids;
    if !(1..=CAMPAIGNS_MAX).contains(&campaigns.len()) {
        return Err(Problem::invalid(format!("campaign_ids must hold 1 to {CAMPAIGNS_MAX} ids")));
    }
    let (answers, now_ms) = check_listed(state, advertisers, &campaigns);
    let answer = CompactAnswer::of(&answers, now_ms).encode_to_vec();
    Ok(([(header::CONTENT_TYPE, COMPACT_TYPE)], answer).into_response())
}

/// The campaign of an advertiser that the caller's key does not list looks unknown.
fn check_listed(
    state: &ApiState,
    advertisers: &Advertisers,
    campaigns: &[CampaignId],
) -> (Vec<BudgetAnswer>, UnixMillis) {
    let (mut answers, now_ms) = check_closed(state, campaigns);
    // A secondary knows no owners, and has paused every campaign.
    if state.region_link.primary.is_none() {
        for answer in answers.iter_mut().filter(|answer| !state.lists(advertisers, answer.campaign_id)) {
            *answer = close(answer.campaign_id, LaneFailure::UnknownCampaign, now_ms);
        }
    }
    (answers, now_ms)
}

/// One answer for each campaign, and the time at which they are given.
pub(crate) fn check_closed(state: &ApiState, campaigns: &[CampaignId]) -> (Vec<BudgetAnswer>, UnixMillis) {
    // Only the primary knows a campaign's spend. A secondary gets here if the primary has not answered.
    if state.region_link.primary.is_some() {
        let now_ms = state.clock.now_ms();
        let pause = |id: &CampaignId| BudgetAnswer {
            reason: "primary_unreachable",
            ..close(*id, LaneFailure::Timeout, now_ms)
        };
        return (campaigns.iter().map(pause).collect(), now_ms);
    }
    let answers = state.budget.check(campaigns);
    let now_ms = state.clock.now_ms();
    (close_missing(campaigns, answers, now_ms), now_ms)
}

struct CheckQuery {
    asked: Vec<TextId>,
    is_explained: bool,
}

fn read_question(body: &[u8]) -> Result<CheckQuery, String> {
    let check: BudgetCheck = serde_json::from_slice(body).map_err(|error| error.to_string())?;
    let asked = match (check.campaign_id, check.campaign_ids) {
        (Some(one), None) => vec![one],
        (None, Some(many)) if (1..=CAMPAIGNS_MAX).contains(&many.len()) => many,
        (None, Some(_)) => return Err(format!("campaign_ids must hold 1 to {CAMPAIGNS_MAX} ids")),
        _ => return Err("give either campaign_id or campaign_ids".to_owned()),
    };
    let named = asked.into_iter().enumerate();
    let read = |(index, id): (usize, Scalar)| {
        TextId::of(id.into_text()).map_err(|error| format!("campaign id {index} (counted from 0) {error}"))
    };
    Ok(CheckQuery { asked: named.map(read).collect::<Result<_, _>>()?, is_explained: check.explain })
}

/// The answers of a request have few different times, and writing a time takes longer than deciding.
#[derive(Debug, Default)]
pub(super) struct TimeTexts(BTreeMap<UnixMillis, Arc<str>>);

impl TimeTexts {
    fn of(&mut self, time_ms: UnixMillis) -> Arc<str> {
        Arc::clone(self.0.entry(time_ms).or_insert_with(|| format_time(time_ms).into()))
    }
}

pub(super) fn decision_text(decision: BudgetDecision) -> &'static str {
    match decision {
        BudgetDecision::Serve => "serve",
        BudgetDecision::Throttle { .. } => "throttle",
        BudgetDecision::Pause => "pause",
    }
}

pub(super) fn to_body(
    campaign: &TextId,
    answer: BudgetAnswer,
    risk: Option<RiskBody>,
    now_ms: UnixMillis,
    times: &mut TimeTexts,
) -> BudgetAnswerBody {
    assert_eq!(campaign.id, answer.campaign_id, "answers come in the order of the questions");
    let serve_permille = match answer.decision {
        BudgetDecision::Throttle { serve_permille } => Some(serve_permille),
        BudgetDecision::Serve | BudgetDecision::Pause => None,
    };
    let millis = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
    let price = answer.remaining.map(|left| Money { amount_micros: answer.risk_inputs.cost_per_click_micros, ..left });
    BudgetAnswerBody {
        campaign_id: campaign.written(),
        decision: decision_text(answer.decision),
        serve_permille,
        remaining: answer.remaining.map(MoneyBody::from),
        cost_per_click: price.map(MoneyBody::from),
        at_risk: answer.at_risk.map(MoneyBody::from),
        risk,
        as_of: (answer.as_of_ms > 0).then(|| times.of(answer.as_of_ms)),
        staleness_ms: answer.staleness.map(millis),
        expires_at: times.of(answer.expires_at_ms),
        valid_for_ms: answer.expires_at_ms.saturating_sub(now_ms),
        grace_ms: millis(answer.grace),
        reason: answer.reason,
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn one_or_many_campaigns_are_understood() {
        let asked = |body: &str| {
            read_question(body.as_bytes()).map(|read| read.asked.iter().map(TextId::written).collect::<Vec<_>>())
        };
        assert_eq!(asked(r#"{"campaign_id": "7"}"#), Ok(vec!["7".to_owned()]));
        assert_eq!(asked(r#"{"campaign_ids": [7, "spring"]}"#), Ok(vec!["7".to_owned(), "spring".to_owned()]));
        for refused in
            ["{}", r#"{"campaign_ids": []}"#, r#"{"campaign_id": ""}"#, r#"{"campaign_id": 1, "campaign_ids": [2]}"#]
        {
            assert!(read_question(refused.as_bytes()).is_err(), "{refused}");
        }
    }

    #[test]
    fn an_answer_says_how_long_it_holds_whatever_the_clock_of_its_reader() {
        let valid_for = |expires_at_ms| {
            let closed = close_missing(&[7], Vec::new(), 5_000).remove(0);
            let answer = BudgetAnswer { expires_at_ms, ..closed };
            to_body(&TextId::of("7").unwrap(), answer, None, 5_000, &mut TimeTexts::default()).valid_for_ms
        };
        assert_eq!((valid_for(5_900), valid_for(5_000), valid_for(4_000)), (900, 0, 0));
    }

    proptest! {
        #[test]
        fn garbage_never_panics(body in proptest::collection::vec(any::<u8>(), 0..100)) {
            let _ = read_question(&body);
        }
    }
}
