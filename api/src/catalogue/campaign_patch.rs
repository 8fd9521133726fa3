//! `PATCH /v1/campaigns/{campaign_id}`: changes single fields, for an operator or for the campaign's advertiser.

use std::sync::Arc;

use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use clicktally_database::catalog::advertiser;
use clicktally_database::catalog::campaign_history::HistoryQuery;
use clicktally_proto::command::{CampaignTerms, Rejection, TermsFields};
use clicktally_proto::delivery::{CampaignState, Delivery, LocalTime};
use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::identity::id_text::TextId;
use clicktally_proto::money::Micros;
use clicktally_proto::text::time::format_time;
use clicktally_state::group_state::GroupState;
use serde_json::{Value, json};
use utoipa::ToSchema;

use super::advertiser_edit::{DAILY_REVISIONS_MAX, EditFacts, check_edit, check_rate, unseen_micros};
use super::campaign_body::{Begin, CampaignInput, CampaignOutput, NamedTerms, TermsOutput};
use super::campaign_edit::{is_in_force, refused, too_contended, try_edit};
use super::campaign_history::revisions;
use super::campaign_view::{CampaignView, unknown};
use super::campaign_warnings::{look_up_advertiser, prepayment_warning, schedule_warnings, warnings};
use super::campaigns::id_of;
use super::credit_account::{reserve, used_micros};
use super::delivery_body::DeliveryBody;
use super::etag::{IfMatch, Tagged, tagged};
use super::fields::{PATCHES_TRIED_MAX, invalid};
use super::postgres::database;
use super::time_zone::begin_in;
use crate::access::principal::Tenant;
use crate::problem::{Problem, ProblemKind};
use crate::queries::history_error::{unavailable, within};
use crate::request::body_bytes::BodyBytes;
use crate::request::json_fields::{Patch, merged};
use crate::request::path_text::PathText;
use crate::state::ApiState;
use crate::text_forms::money_body::MoneyBody;

/// Any fields of `CampaignInput`. One that is left out keeps its value.
#[derive(Debug, ToSchema)]
pub struct CampaignPatch {
    pub name: Option<String>,
    pub cost_per_click: Option<MoneyBody>,
    pub budget: Option<MoneyBody>,
    pub tolerance: Option<MoneyBody>,
    /// A future time, in the campaign's time zone unless it has an offset: these fields are planned. All others keep the values that they will have by then.
    pub effective_from: Option<String>,
    /// Any fields of `DeliveryBody`. A campaign without a delivery starts from "always shown", in UTC.
    #[schema(value_type = Option<Object>)]
    pub delivery: Option<Value>,
}

/// Change fields of a campaign
///
/// Merges the fields into the newest terms, so concurrent changes of different fields all hold. An advertiser with a
/// credit limit may change `budget` and `delivery` of its own campaigns. A refusal names its field under `errors`.
#[utoipa::path(
    patch, path = "/v1/campaigns/{campaign_id}", tag = "campaigns", request_body = CampaignPatch,
    params(
        ("campaign_id" = String, Path),
        ("If-Match" = Option<String>, Header, description = "the ETag of the revision to change; without it, the newest"),
    ),
    responses(
        (status = 200, description = "The request is safe to retry", body = CampaignOutput),
        (status = 403, description = "The role may not do this, the advertiser has no credit limit, or the field is the operator's", body = Problem),
        (status = 404, body = Problem),
        (status = 409, description = "An advertiser's budget exceeds its credit limit or is below what is spent and at risk, or the currency or the advertiser would change", body = Problem),
        (status = 412, description = "The campaign has changed in the meantime", body = Problem),
        (status = 429, description = "The caller is an advertiser, and the campaign has changed 100 times in 24 hours", body = Problem),
        (status = 503, description = "PostgreSQL did not answer, the money at risk is unknown, or the commit timed out; the change may have been applied", body = Problem),
    )
)]
pub async fn patch_campaign(
    State(state): State<Arc<ApiState>>,
    tenant: Tenant,
    PathText(campaign_id): PathText,
    headers: HeaderMap,
    body: BodyBytes,
) -> Result<Tagged<CampaignOutput>, Problem> {
    let campaign = id_of(&campaign_id)?;
    let expected = IfMatch::of(&headers)?.revision();
    let patch: Patch = body.json()?;
    let group = state.replica_of(campaign.id)?;
    for _ in 0..PATCHES_TRIED_MAX {
        group.read_barrier().await?;
        let found = CampaignView::look_up(&state, campaign.id);
        let current = found.filter(|found| tenant.sees(found.campaign.terms.advertiser_id));
        let current = current.ok_or_else(|| unknown(&campaign_id))?;
        state.require_own_id(&campaign)?;
        if expected.is_some_and(|expected| expected != current.campaign.revision) {
            return Err(refused(&Rejection::RevisionMoved(current.campaign.revision), ProblemKind::RevisionMoved));
        }
        let named = patched(&state, &campaign, &current, &patch)?;
        if tenant.0.is_some() && !admit(&state, &current, &named).await? {
            continue;
        }
        if let Some(edited) = try_edit(&state, &named, Some(current), ProblemKind::RevisionMoved).await? {
            return Ok(answer(&state, tenant, &named, &edited).await);
        }
    }
    Err(too_contended(&campaign_id))
}

/// The terms that a PUT of the whole campaign would have.
fn patched(api: &ApiState, campaign: &TextId, current: &CampaignView, patch: &Patch) -> Result<NamedTerms, Problem> {
    let (agreed, now_ms) = (&current.campaign.terms, api.clock.now_ms());
    let written = |delivery: &Delivery| DeliveryBody::of(delivery, agreed.currency);
    let zone = patch.get("delivery").and_then(|delivery| delivery["time_zone"].as_str());
    let zone = zone.or(current.delivery.as_ref().map(|delivery| delivery.local_time.zone()));
    let from_ms = patch.get("effective_from").and_then(Value::as_str).map(|text| begin_in(zone, text));
    let from_ms = from_ms.transpose().map_err(invalid("effective_from"))?;
    let planned_for_ms = from_ms.filter(|from_ms| *from_ms > now_ms);
    let output = current.output(api);
    let mut base = output.terms;
    let mut sets_delivery = patch.get("delivery").is_some_and(Value::is_object);
    for (terms, planned) in current.planned.iter().map(|plan| &plan.terms).zip(output.planned) {
        if planned_for_ms.is_some_and(|from_ms| terms.effective_from_ms <= from_ms) {
            // During an upgrade, the patch replaces the plan for its own time, which must keep its delivery.
            sets_delivery |= planned_for_ms == Some(terms.effective_from_ms) && planned.delivery.is_some();
            base = TermsOutput { delivery: planned.delivery.or(base.delivery), changes: None, ..planned };
        }
    }
    let delivery = base.delivery.take().unwrap_or_else(|| written(&Delivery::always(LocalTime::utc())));
    base.delivery = sets_delivery.then_some(delivery);
    // With the time and the revision of the terms in force, it is an answer of GET that is sent back.
    let mut base = json!(base);
    base["revision"] = current.campaign.revision.into();
    let mut input: CampaignInput = merged(base, patch, "delivery")?;
    input.effective_from = from_ms.map(format_time).or(input.effective_from);
    if input.budget.currency != agreed.currency {
        let detail = format!("the campaign is in {0}, which cannot change: give the budget in {0}", agreed.currency);
        return Err(Problem::new(ProblemKind::CurrencyFixed, detail).at("budget"));
    }
    let mut named = input.into_terms(Some(campaign.clone()), None, now_ms)?;
    named.fields = Some(TermsFields::of(|name| match name.split_once('.') {
        Some((object, field)) => patch.get(object).is_some_and(|object| object.get(field).is_some()),
        None => patch.contains_key(name),
    }));
    // The stored offsets of a time zone depend on the day of the edit, so deliveries are compared as they are written.
    if planned_for_ms.is_none() && named.delivery.as_ref().map(written) == current.delivery.as_deref().map(written) {
        named.delivery = None;
    }
    Ok(named)
}

/// Checks an advertiser's edit, and reserves a raise. Returns `false` if another edit came in between.
async fn admit(api: &Arc<ApiState>, current: &CampaignView, named: &NamedTerms) -> Result<bool, Problem> {
    let agreed = &current.campaign.terms;
    let owner = within(api.query_deadline, advertiser(database(api)?, agreed.advertiser_id)).await;
    let Some(limit) = owner.map_err(unavailable)?.and_then(|owner| owner.credit_limit) else {
        let detail = "an advertiser without a credit limit cannot change its campaigns: ask the operator to set one";
        return Err(Problem::new(ProblemKind::Forbidden, detail));
    };
    if current.state == CampaignState::Archived {
        return Err(refused(&Rejection::Archived, ProblemKind::RevisionMoved));
    }
    // The risk is read before the spend, so a click that is counted in between is not missed.
    let unseen_micros = api.budget.check(&[agreed.campaign_id]).first().and_then(unseen_micros);
    let used_micros = if named.terms.budget_micros < agreed.budget_micros {
        used_micros(api, std::slice::from_ref(current), agreed.currency).await?[0]
    } else {
        0
    };
    let facts = EditFacts {
        limit_currency: limit.currency,
        is_planned: named.begin(Some(&*current.campaign)).map_err(invalid("effective_from"))? == Begin::Later,
        used_micros,
        used_today_micros: api.replica_of(agreed.campaign_id)?.read(|state| used_today_micros(state, named)),
        unseen_micros,
    };
    check_edit((agreed, current.delivery.as_deref()), (&named.terms, named.delivery.as_ref()), facts)?;
    limit_revisions(api, current, named).await?;
    if named.terms.budget_micros <= agreed.budget_micros {
        return Ok(true);
    }
    reserve(api, current, limit, named.terms.budget_micros).await
}

/// The edit is proposed against the revision of `current`, so concurrent edits cannot pass the limit together.
async fn limit_revisions(api: &ApiState, current: &CampaignView, named: &NamedTerms) -> Result<(), Problem> {
    let terms = CampaignTerms { expected_revision: Some(current.campaign.revision), ..named.terms.clone() };
    // A retry makes no revision.
    if is_in_force(current, &terms, named.delivery.as_ref()) {
        return Ok(());
    }
    let limit = DAILY_REVISIONS_MAX as usize;
    let query = HistoryQuery { campaign_id: terms.campaign_id, advertiser_id: None, before: i64::MAX, limit };
    let newest = revisions(api, query).await?;
    let began_ms: Vec<UnixMillis> = newest.iter().map(|(_, past)| past.terms.effective_from_ms).collect();
    check_rate(&began_ms, named.now_ms)
}

/// What is leased, and what is spent on the local day that the new delivery is in.
fn used_today_micros(state: &GroupState, named: &NamedTerms) -> Micros {
    let campaign_id = named.terms.campaign_id;
    let spent_micros =
        named.delivery.as_ref().map_or(0, |wanted| state.spent_today_micros(campaign_id, wanted, named.now_ms));
    spent_micros.saturating_add(state.leased_micros(campaign_id))
}

async fn answer(
    api: &Arc<ApiState>,
    tenant: Tenant,
    asked: &NamedTerms,
    edited: &CampaignView,
) -> Tagged<CampaignOutput> {
    let mut output = edited.output(api);
    // Only an operator can follow the remedies of these warnings.
    if tenant.0.is_none() {
        let advertiser = look_up_advertiser(api, asked.terms.advertiser_id).await;
        output.warnings = warnings(asked, &output, edited.campaign.terms.effective_from_ms, &advertiser);
        output.warnings.extend(prepayment_warning(api, &advertiser).await);
    }
    output.warnings.extend_from_slice(&edited.plan_notes);
    output.warnings.extend(schedule_warnings(asked, edited, &output));
    tagged(StatusCode::OK, output.revision, output)
}
