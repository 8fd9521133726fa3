//! `/v1/advertisers/{advertiser_id}/adjustments`: fees and goodwill for an advertiser's next invoice.

use std::sync::Arc;

use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use axum::{Extension, Json};
use clicktally_database::billing::{Adjustment, AdjustmentFilter, AdjustmentState, adjustments_of};
use clicktally_ports::books::{AccountAction, BooksError, PaymentFault};
use clicktally_proto::money::Money;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use utoipa::ToSchema;

use super::account::{AccountRequest, ReasonInput, amount_of};
use super::payments::{books_problem, one_line};
use crate::access::principal::{Principal, Tenant};
use crate::catalogue::advertisers::known_advertiser;
use crate::catalogue::credit_account::credit_warning;
use crate::problem::{Problem, ProblemKind};
use crate::queries::history_error::{configured, unavailable, within};
use crate::request::body_bytes::BodyBytes;
use crate::request::page::{Limit, cut_page, read_cursor};
use crate::request::path_text::PathText;
use crate::request::query::QueryParameters;
use crate::state::ApiState;
use crate::text_forms::money_body::MoneyBody;
use crate::text_forms::query_parameters::refuse_unknown;

// The fields are read one by one, so that a refusal can name its field.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct AdjustmentInput {
    /// What the invoice calls it, in up to 200 characters.
    #[schema(value_type = String)]
    text: Option<Value>,
    /// Without tax. Above zero it is charged, and below zero the advertiser gets it back.
    #[schema(value_type = MoneyBody)]
    amount: Option<Value>,
}

#[derive(Debug, Serialize, ToSchema)]
pub struct AdjustmentOutput {
    pub adjustment_id: String,
    pub text: String,
    /// Without tax.
    pub amount: MoneyBody,
    /// `pending`, `issued` or `withdrawn`. An adjustment whose invoice is void is pending again.
    pub state: &'static str,
    /// The invoice or credit note that has it.
    pub number: Option<String>,
    /// The day in UTC.
    pub recorded_on: String,
    /// Null for an advertiser.
    pub recorded_by: Option<String>,
    /// Why it was withdrawn. Null for an advertiser.
    pub withdrawal_reason: Option<String>,
    /// Only the answer that adds the adjustment has any.
    pub warnings: Vec<String>,
}

impl AdjustmentOutput {
    fn of(adjustment: Adjustment, tenant: Tenant) -> AdjustmentOutput {
        AdjustmentOutput {
            adjustment_id: adjustment.adjustment_id,
            text: adjustment.text,
            amount: Money { amount_micros: adjustment.amount_micros, currency: adjustment.debtor.currency }.into(),
            state: adjustment.state.as_str(),
            number: adjustment.number,
            recorded_on: adjustment.recorded_at.date_naive().to_string(),
            recorded_by: tenant.0.is_none().then_some(adjustment.recorded_by),
            withdrawal_reason: adjustment.withdrawal_reason.filter(|_| tenant.0.is_none()),
            warnings: Vec::new(),
        }
    }
}

#[derive(Debug, Serialize, ToSchema)]
pub struct AdjustmentPage {
    /// The oldest first.
    pub items: Vec<AdjustmentOutput>,
    /// Send it as `cursor` to get the next page; null on the last page.
    pub next_cursor: Option<String>,
    /// The same as `next_cursor`.
    pub next: Option<String>,
}

/// Add an adjustment
///
/// Adds a fee, or goodwill if the amount is below zero. The next issue puts it on the advertiser's invoice, or on a
/// credit note, with tax. It changes the available credit at once. Without `Idempotency-Key`, the text and amount of a
/// pending adjustment get 409.
#[utoipa::path(
    post, path = "/v1/advertisers/{advertiser_id}/adjustments", tag = "accounts", request_body = AdjustmentInput,
    params(
        ("advertiser_id" = String, Path),
        ("Idempotency-Key" = Option<String>, Header, description = "any text of up to 255 ASCII characters"),
    ),
    responses(
        (status = 201, body = AdjustmentOutput),
        (status = 400, body = Problem),
        (status = 404, body = Problem),
        (status = 409, description = "It is pending already, the key belongs to another request, or 100 are pending", body = Problem),
        (status = 503, description = "PostgreSQL did not answer; it may have been recorded", body = Problem),
    )
)]
pub async fn add_adjustment(
    State(state): State<Arc<ApiState>>,
    caller: Option<Extension<Principal>>,
    PathText(advertiser_id): PathText,
    headers: HeaderMap,
    body: BodyBytes,
) -> Result<(StatusCode, Json<AdjustmentOutput>), Problem> {
    let AdjustmentInput { text, amount } = body.json()?;
    let text = one_line("text", text.as_ref().and_then(Value::as_str).unwrap_or_default())?;
    let amount = amount_of(amount)?;
    let request = AccountRequest::of(&state, &advertiser_id, caller, &headers).await?;
    let id = request.record(AccountAction::Adjust(amount), &text).await?.map_err(|error| match error {
        BooksError::NotPaid(PaymentFault::Repeated, reason) => {
            Problem::new(ProblemKind::AlreadyExists, reason).at("text")
        }
        error => books_problem(error),
    })?;
    let no_address = "the advertiser has no address, so it gets no invoice until an operator adds one";
    let no_address = request.advertiser.address.is_none().then(|| no_address.to_owned());
    let beyond_credit = credit_warning(&state, &request.advertiser).await;
    let warnings = [no_address, request.other_currency(amount), beyond_credit].into_iter().flatten().collect();
    Ok((StatusCode::CREATED, Json(AdjustmentOutput { warnings, ..look_up(&state, &request, &id).await? })))
}

/// Withdraw an adjustment
///
/// Withdraws an adjustment that is on no invoice yet. The request is safe to retry.
#[utoipa::path(
    post, path = "/v1/advertisers/{advertiser_id}/adjustments/{adjustment_id}/withdraw", tag = "accounts",
    request_body = ReasonInput, params(("advertiser_id" = String, Path), ("adjustment_id" = String, Path)),
    responses(
        (status = 200, body = AdjustmentOutput),
        (status = 400, body = Problem),
        (status = 404, body = Problem),
        (status = 409, description = "It is on an invoice", body = Problem),
        (status = 503, description = "PostgreSQL did not answer; it may have been withdrawn", body = Problem),
    )
)]
pub async fn withdraw_adjustment(
    State(state): State<Arc<ApiState>>,
    caller: Option<Extension<Principal>>,
    PathText((advertiser_id, adjustment_id)): PathText<(String, String)>,
    body: BodyBytes,
) -> Result<Json<AdjustmentOutput>, Problem> {
    let reason = one_line("reason", &body.json::<ReasonInput>()?.reason)?;
    let request = AccountRequest::of(&state, &advertiser_id, caller, &HeaderMap::new()).await?;
    let adjustment_id = look_up(&state, &request, &adjustment_id).await?.adjustment_id;
    let id = request.record(AccountAction::Withdraw { adjustment_id }, &reason).await?.map_err(books_problem)?;
    Ok(Json(look_up(&state, &request, &id).await?))
}

/// List adjustments
///
/// Returns one page of an advertiser's adjustments. An advertiser reads its own.
#[utoipa::path(
    get, path = "/v1/advertisers/{advertiser_id}/adjustments", tag = "accounts",
    params(
        ("advertiser_id" = String, Path),
        ("state" = Option<String>, Query, description = "pending, issued or withdrawn"),
        ("cursor" = Option<String>, Query, description = "next_cursor of the previous page"),
        ("limit" = Option<u32>, Query, description = "1 to 1,000, default 100"),
    ),
    responses(
        (status = 200, body = AdjustmentPage),
        (status = 400, body = Problem),
        (status = 404, body = Problem),
        (status = 503, description = "PostgreSQL did not answer", body = Problem),
    )
)]
pub async fn list_adjustments(
    State(state): State<Arc<ApiState>>,
    tenant: Tenant,
    PathText(advertiser_id): PathText,
    QueryParameters(parameters): QueryParameters,
) -> Result<Json<AdjustmentPage>, Problem> {
    refuse_unknown(&parameters, &["state", "cursor", "limit"])?;
    let named = |name: &String| {
        let known = AdjustmentState::ALL.into_iter().find(|known| known.as_str() == name);
        known.ok_or_else(|| Problem::invalid("state must be pending, issued or withdrawn"))
    };
    let filter = AdjustmentFilter {
        id: None,
        state: parameters.get("state").map(named).transpose()?,
        after_sequence: read_cursor(&parameters, |text| text.parse().ok())?.unwrap_or(0),
    };
    let limit = Limit::STANDARD.of(&parameters)?;
    let advertiser = known_advertiser(&state, tenant, &advertiser_id).await?.id.cast_signed();
    let mut found = read(&state, advertiser, filter, limit + 1).await?;
    let next = cut_page(&mut found, limit as usize, |last| last.sequence.to_string());
    let items = found.into_iter().map(|adjustment| AdjustmentOutput::of(adjustment, tenant)).collect();
    Ok(Json(AdjustmentPage { items, next_cursor: next.clone(), next }))
}

async fn look_up(state: &ApiState, request: &AccountRequest<'_>, id: &str) -> Result<AdjustmentOutput, Problem> {
    let filter = AdjustmentFilter { id: Some(id), ..AdjustmentFilter::default() };
    let found = read(state, request.advertiser_id(), filter, 1).await?.pop();
    let unknown = || Problem::new(ProblemKind::NotFound, format!("the advertiser has no adjustment {id}"));
    Ok(AdjustmentOutput::of(found.ok_or_else(unknown)?, Tenant(None)))
}

async fn read(
    state: &ApiState,
    advertiser_id: i64,
    filter: AdjustmentFilter<'_>,
    limit: u32,
) -> Result<Vec<Adjustment>, Problem> {
    let database = configured(state.postgres.as_ref()).map_err(unavailable)?;
    within(state.query_deadline, adjustments_of(database, advertiser_id, filter, limit)).await.map_err(unavailable)
}
