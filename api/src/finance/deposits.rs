//! `/v1/advertisers/{advertiser_id}/deposits`: money that arrives before its invoice, its refund, and its use.

use std::sync::Arc;

use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use axum::{Extension, Json};
use chrono::NaiveDate;
use clicktally_database::billing::deposit_of;
use clicktally_ports::books::AccountAction;
use clicktally_proto::money::Money;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use utoipa::ToSchema;

use super::account::{AccountRequest, ReasonInput, amount_of};
use super::invoices::{self, InvoiceSummary, refuse_void, today};
use super::payments::{books_problem, day_and_reference, lost_money, one_line, until_current};
use crate::access::principal::{Principal, Tenant};
use crate::catalogue::credit_account::free_deposit_micros;
use crate::problem::{Problem, ProblemKind};
use crate::queries::history_error::{configured, unavailable, within};
use crate::request::body_bytes::BodyBytes;
use crate::request::path_text::PathText;
use crate::state::ApiState;
use crate::text_forms::money_body::MoneyBody;

// The fields are read one by one, so that a refusal can name its field.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct DepositInput {
    /// What was transferred, above zero.
    #[schema(value_type = MoneyBody)]
    amount: Option<Value>,
    /// The day of the transfer, at the latest today in UTC.
    #[schema(value_type = String)]
    paid_on: Option<Value>,
    /// The bank's reference, of up to 200 characters. The advertiser sees it.
    #[schema(value_type = String)]
    reference: Option<Value>,
}

impl DepositInput {
    fn checked(self) -> Result<(Money, NaiveDate, String), Problem> {
        let amount = amount_of(self.amount)?;
        let (paid_on, reference) = day_and_reference(self.paid_on.as_ref(), self.reference.as_ref())?;
        Ok((amount, paid_on, reference))
    }
}

/// A deposit or a refund.
#[derive(Debug, Serialize, ToSchema)]
pub struct DepositOutput {
    /// It names the deposit or refund in a request that undoes it.
    pub deposit_id: String,
    /// `deposit` or `refund`.
    pub kind: &'static str,
    pub amount: MoneyBody,
    pub paid_on: String,
    pub reference: String,
    pub undone: bool,
    pub warnings: Vec<String>,
}

/// Record a deposit
///
/// Records money that has arrived without an invoice. It raises the available credit at once, less the advertiser's tax,
/// and the next invoices use it. A deposit with the day, amount and reference of an earlier one is never recorded twice.
/// With `Idempotency-Key` such a repeat gets 201, and otherwise 409.
#[utoipa::path(
    post, path = "/v1/advertisers/{advertiser_id}/deposits", tag = "accounts", request_body = DepositInput,
    params(
        ("advertiser_id" = String, Path),
        ("Idempotency-Key" = Option<String>, Header, description = "any text of up to 255 ASCII characters"),
    ),
    responses(
        (status = 201, body = DepositOutput),
        (status = 400, body = Problem),
        (status = 404, body = Problem),
        (status = 409, description = "It is recorded already, or the key belongs to another request", body = Problem),
        (status = 503, description = "PostgreSQL did not answer; it may have been recorded", body = Problem),
    )
)]
pub async fn record_deposit(
    State(state): State<Arc<ApiState>>,
    caller: Option<Extension<Principal>>,
    PathText(advertiser_id): PathText,
    headers: HeaderMap,
    body: BodyBytes,
) -> Result<(StatusCode, Json<DepositOutput>), Problem> {
    let (amount, paid_on, reference) = body.json::<DepositInput>()?.checked()?;
    let request = AccountRequest::of(&state, &advertiser_id, caller, &headers).await?;
    let id = request.record(AccountAction::Deposit { amount, paid_on }, &reference).await?.map_err(books_problem)?;
    let warnings = Vec::from_iter(request.other_currency(amount));
    Ok((StatusCode::CREATED, Json(DepositOutput { warnings, ..look_up(&state, &request, &id).await? })))
}

/// Record a refund of deposits
///
/// Records that deposits are paid back. It must leave what is spent or charged and not paid. Under a credit limit it must
/// leave what the budgets need beyond that limit. So record it before you transfer the money. Repeats are treated as those
/// of deposits.
#[utoipa::path(
    post, path = "/v1/advertisers/{advertiser_id}/refunds", tag = "accounts", request_body = DepositInput,
    params(
        ("advertiser_id" = String, Path),
        ("Idempotency-Key" = Option<String>, Header, description = "any text of up to 255 ASCII characters"),
    ),
    responses(
        (status = 201, body = DepositOutput),
        (status = 400, body = Problem),
        (status = 404, body = Problem),
        (status = 409, description = "The deposits are used, spent or promised, or it is recorded already", body = Problem),
        (status = 503, description = "PostgreSQL did not answer; it may have been recorded", body = Problem),
    )
)]
pub async fn record_refund(
    State(state): State<Arc<ApiState>>,
    caller: Option<Extension<Principal>>,
    PathText(advertiser_id): PathText,
    headers: HeaderMap,
    body: BodyBytes,
) -> Result<(StatusCode, Json<DepositOutput>), Problem> {
    let (amount, paid_on, reference) = body.json::<DepositInput>()?.checked()?;
    let request = AccountRequest::of(&state, &advertiser_id, caller, &headers).await?;
    let limit = request.advertiser.credit_limit.filter(|limit| limit.currency == amount.currency);
    let attempt = || async {
        let (free_micros, claim) = free_deposit_micros(&state, request.advertiser.id, amount.currency, limit).await?;
        request.record(AccountAction::Refund { amount, paid_on, free_micros, claim }, &reference).await
    };
    let id = until_current(attempt).await?;
    let unchecked =
        "the advertiser has no credit limit in this currency, so nothing was kept for what its budgets may still spend";
    let warnings = Vec::from_iter(limit.is_none().then(|| unchecked.to_owned()));
    Ok((StatusCode::CREATED, Json(DepositOutput { warnings, ..look_up(&state, &request, &id).await? })))
}

/// Undo a deposit or a refund
///
/// Records the opposite, such as for a mistake or a transfer that was returned. Invoices that have used the deposit are
/// open again by as much, the newest first. Budgets stay as they are. The request is safe to retry.
#[utoipa::path(
    post, path = "/v1/advertisers/{advertiser_id}/deposits/{deposit_id}/undo", tag = "accounts",
    request_body = ReasonInput, params(("advertiser_id" = String, Path), ("deposit_id" = String, Path)),
    responses(
        (status = 200, body = DepositOutput),
        (status = 400, body = Problem),
        (status = 404, body = Problem),
        (status = 409, description = "The money was refunded: undo that refund first", body = Problem),
        (status = 503, description = "PostgreSQL did not answer; it may have been undone", body = Problem),
    )
)]
pub async fn undo_deposit(
    State(state): State<Arc<ApiState>>,
    caller: Option<Extension<Principal>>,
    PathText((advertiser_id, deposit_id)): PathText<(String, String)>,
    body: BodyBytes,
) -> Result<Json<DepositOutput>, Problem> {
    let reason = one_line("reason", &body.json::<ReasonInput>()?.reason)?;
    let request = AccountRequest::of(&state, &advertiser_id, caller, &HeaderMap::new()).await?;
    let deposit_id = look_up(&state, &request, &deposit_id).await?.deposit_id;
    let id = request.record(AccountAction::Undo { deposit_id }, &reason).await?.map_err(books_problem)?;
    let warnings = lost_money(&state, &request.advertiser).await;
    Ok(Json(DepositOutput { warnings, ..look_up(&state, &request, &id).await? }))
}

/// Pay an invoice from deposits
///
/// Pays as much of an open invoice as the advertiser's unused deposits cover. A new invoice uses them by itself, so this
/// is for one that was issued before the money arrived. It is undone like any payment.
#[utoipa::path(
    post, path = "/v1/invoices/{number}/payments/from_deposits", tag = "accounts",
    params(
        ("number" = String, Path),
        ("Idempotency-Key" = Option<String>, Header, description = "any text of up to 255 ASCII characters"),
    ),
    responses(
        (status = 201, description = "The invoice after the payment", body = InvoiceSummary),
        (status = 404, body = Problem),
        (status = 409, description = "The invoice is paid, or no deposit is unused", body = Problem),
        (status = 410, description = "The invoice is void", body = Problem),
        (status = 503, description = "PostgreSQL did not answer; the payment may have been recorded", body = Problem),
    )
)]
pub async fn pay_from_deposits(
    State(state): State<Arc<ApiState>>,
    caller: Option<Extension<Principal>>,
    PathText(number): PathText,
    headers: HeaderMap,
) -> Result<(StatusCode, Json<InvoiceSummary>), Problem> {
    let (issued, ..) = invoices::look_up(&state, Tenant(None), &number).await?;
    refuse_void(&issued)?;
    let request = AccountRequest::of(&state, &issued.advertiser, caller, &headers).await?;
    request.record(AccountAction::Use { number: issued.number }, "").await?.map_err(books_problem)?;
    let (issued, ..) = invoices::look_up(&state, Tenant(None), &number).await?;
    Ok((StatusCode::CREATED, Json(InvoiceSummary::of(issued, today(&state)))))
}

async fn look_up(state: &ApiState, request: &AccountRequest<'_>, id: &str) -> Result<DepositOutput, Problem> {
    let database = configured(state.postgres.as_ref()).map_err(unavailable)?;
    let found = within(state.query_deadline, deposit_of(database, request.advertiser_id(), id)).await;
    let unknown = || Problem::new(ProblemKind::NotFound, format!("the advertiser has no deposit or refund {id}"));
    let (deposit, undone) = found.map_err(unavailable)?.ok_or_else(unknown)?;
    Ok(DepositOutput {
        deposit_id: deposit.deposit_id,
        kind: if deposit.amount_micros < 0 { "refund" } else { "deposit" },
        amount: Money { amount_micros: deposit.amount_micros.abs(), currency: deposit.debtor.currency }.into(),
        paid_on: deposit.paid_on.to_string(),
        reference: deposit.reference,
        undone,
        warnings: Vec::new(),
    })
}
