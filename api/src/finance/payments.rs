//! `/v1/invoices/{number}/payments`: records that money has arrived, and undoes that.

use std::sync::Arc;
use std::time::Duration;

use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use axum::{Extension, Json};
use chrono::NaiveDate;
use clicktally_database::audit::require_owner;
use clicktally_database::billing::{Payment, no_longer_prepaid, payments_in_force, payments_of};
use clicktally_database::catalog::Advertiser;
use clicktally_database::{Database, Day};
use clicktally_forms::Totals;
use clicktally_ports::books::{BooksError, CreditClaim, NewPayment, PaymentFault};
use clicktally_proto::money::{Currency, Money};
use serde::Deserialize;
use serde_json::Value;
use utoipa::ToSchema;

use super::invoices::{InvoiceSummary, look_up, refuse_void, today};
use crate::access::principal::{Principal, Tenant, UNNAMED};
use crate::catalogue::advertisers::known_advertiser;
use crate::catalogue::credit_account::{credit_warning, require_free_credit};
use crate::catalogue::fields::in_units;
use crate::problem::{Problem, ProblemKind};
use crate::queries::history_error::{configured, unavailable, within};
use crate::request::body_bytes::BodyBytes;
use crate::request::idempotency::idempotency_key;
use crate::request::path_text::PathText;
use crate::state::ApiState;
use crate::text_forms::money_body::{MoneyBody, read_money};

const REFERENCE_CHARS_MAX: usize = 200;
/// It includes the wait while a day is billed or finalised.
const DEADLINE: Duration = Duration::from_secs(20);
/// How often a refund is checked while other requests take the advertiser's credit.
const REFUND_TRIES_MAX: usize = 5;

// The fields are read one by one, so that a refusal can name its field.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct PaymentInput {
    /// In the invoice's currency. What exceeds the open amount of an invoice joins the advertiser's deposits. A refund is
    /// at most what is open.
    #[schema(value_type = MoneyBody)]
    amount: Option<Value>,
    /// The day on which the money arrived, from the day of issue to today in UTC. A reissued invoice also takes the days
    /// since the void one was issued.
    #[schema(value_type = String)]
    paid_on: Option<Value>,
    /// The bank's reference, of up to 200 characters. The advertiser sees it.
    #[schema(value_type = String)]
    reference: Option<Value>,
}

/// Record a payment
///
/// Records a payment of an invoice, or a refund of a credit note, in full or in part. A payment with the day, amount
/// and reference of an earlier one is never recorded twice. With `Idempotency-Key` such a repeat gets 201, and
/// otherwise 409. One key is one payment: a retry records nothing, also after the payment was undone, and the same key
/// with another invoice or body gets 409.
#[utoipa::path(
    post, path = "/v1/invoices/{number}/payments", tag = "invoices", request_body = PaymentInput,
    params(
        ("number" = String, Path),
        ("Idempotency-Key" = Option<String>, Header, description = "any text of up to 255 ASCII characters"),
    ),
    responses(
        (status = 201, description = "The invoice after the payment", body = InvoiceSummary),
        (status = 400, description = "A field is not valid, or a refund is more than is open", body = Problem),
        (status = 404, body = Problem),
        (status = 409, description = "The payment is recorded already, the key belongs to another, the invoice is paid, or budgets need the credit note", body = Problem),
        (status = 410, description = "The invoice is void", body = Problem),
        (status = 503, description = "PostgreSQL did not answer; the payment may have been recorded", body = Problem),
    )
)]
pub async fn record_payment(
    State(state): State<Arc<ApiState>>,
    caller: Option<Extension<Principal>>,
    PathText(number): PathText,
    headers: HeaderMap,
    body: BodyBytes,
) -> Result<(StatusCode, Json<InvoiceSummary>), Problem> {
    let key = idempotency_key(&headers)?.map(str::to_owned);
    let input = body.json::<PaymentInput>()?;
    let (issued, _, totals) = look_up(&state, Tenant(None), &number).await?;
    refuse_void(&issued)?;
    let payment = NewPayment { key, ..payment_of(input, issued.number.clone(), issued.currency, name_of(caller))? };
    let database = require_own_books(&state).await?;
    let takes_credit = issued.kind != "invoice" && (1..=issued.open_micros).contains(&payment.amount_micros);
    let attempt = || async {
        let claim = if takes_credit { require_payable_out(&state, database, &payment, &totals).await? } else { None };
        books_outcome(&state, state.books.record_payment(NewPayment { claim, ..payment.clone() })).await
    };
    until_current(attempt).await?;

    let (issued, ..) = look_up(&state, Tenant(None), &number).await?;
    let payments = within(state.query_deadline, payments_of(database, &issued.number)).await.map_err(unavailable)?;
    let with_excess = |known: &&Payment| known.excess_micros > 0 && known.reference == payment.reference;
    let warnings = payments_in_force(&payments).filter(with_excess).map(|known| {
        let excess = in_units(known.excess_micros, issued.currency);
        format!(
            "{excess} more than was open has joined the advertiser's deposits; undo the payment if that is a mistake"
        )
    });
    let mut warnings = Vec::from_iter(warnings);
    if issued.kind != "invoice" {
        warnings.extend(lost_money_of(&state, &issued.advertiser).await);
    }
    Ok((StatusCode::CREATED, Json(InvoiceSummary { warnings, ..InvoiceSummary::of(issued, today(&state)) })))
}

/// Refuses the refund of a credit note that budgets need.
async fn require_payable_out(
    state: &Arc<ApiState>,
    database: &Database,
    refund: &NewPayment,
    note: &Totals,
) -> Result<Option<CreditClaim>, Problem> {
    let recorded = within(state.query_deadline, payments_of(database, &refund.number)).await.map_err(unavailable)?;
    let facts = (refund.paid_on, refund.amount_micros, &refund.reference);
    // A repeat has taken its credit already, and the books answer it.
    if payments_in_force(&recorded).any(|known| (known.paid_on, known.amount_micros, &known.reference) == facts) {
        return Ok(None);
    }
    let net_micros = i128::from(refund.amount_micros) * i128::from(note.net) / i128::from(note.payable.max(1));
    require_free_credit(state, &refund.number, net_micros.try_into().unwrap_or(refund.amount_micros)).await
}

#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct UndoInput {
    /// As the invoice lists it under `payments`.
    payment_id: String,
    /// Why it is undone, in up to 200 characters. It is recorded.
    reason: String,
}

/// Undo a payment
///
/// Undoes a payment, a refund or a set-off by recording its opposite, so its amount is open again.
#[utoipa::path(
    post, path = "/v1/invoices/{number}/payments/undo", tag = "invoices", request_body = UndoInput,
    params(("number" = String, Path)),
    responses(
        (status = 200, description = "The invoice without the payment. The request is safe to retry", body = InvoiceSummary),
        (status = 400, body = Problem),
        (status = 404, description = "There is no such invoice, or it has no such payment", body = Problem),
        (status = 409, description = "The books refuse it", body = Problem),
        (status = 503, description = "PostgreSQL did not answer; the payment may have been undone", body = Problem),
    )
)]
pub async fn undo_payment(
    State(state): State<Arc<ApiState>>,
    caller: Option<Extension<Principal>>,
    PathText(number): PathText,
    body: BodyBytes,
) -> Result<Json<InvoiceSummary>, Problem> {
    let UndoInput { payment_id, reason } = body.json()?;
    let reason = one_line("reason", &reason)?;
    let (issued, ..) = look_up(&state, Tenant(None), &number).await?;
    let database = require_own_books(&state).await?;
    let payments = within(state.query_deadline, payments_of(database, &issued.number)).await.map_err(unavailable)?;
    if payments_in_force(&payments).any(|payment| payment.payment_id == payment_id) {
        change_books(&state, state.books.undo_payment(&payment_id, &name_of(caller), &reason)).await?;
    } else if !payments.iter().any(|payment| payment.undoes.as_ref() == Some(&payment_id)) {
        return Err(Problem::new(ProblemKind::NotFound, format!("{number} has no such payment")).at("payment_id"));
    }
    let (issued, ..) = look_up(&state, Tenant(None), &number).await?;
    let had_excess = payments.iter().any(|payment| payment.payment_id == payment_id && payment.excess_micros > 0);
    let reopened =
        had_excess.then(|| "its excess has left the deposits, so invoices that had used it are open again".to_owned());
    let warnings = reopened.into_iter().chain(lost_money_of(&state, &issued.advertiser).await).collect();
    Ok(Json(InvoiceSummary { warnings, ..InvoiceSummary::of(issued, today(&state)) }))
}

async fn lost_money_of(state: &Arc<ApiState>, advertiser_id: &str) -> Vec<String> {
    let Ok(advertiser) = known_advertiser(state, Tenant(None), advertiser_id).await else { return Vec::new() };
    lost_money(state, &advertiser).await
}

/// The warnings after money has left an advertiser's account, because invoices and budgets may have depended on it. The
/// change is committed, so a failure to read only leaves a warning out.
pub(super) async fn lost_money(state: &Arc<ApiState>, advertiser: &Advertiser) -> Vec<String> {
    let read = async {
        let database = configured(state.postgres.as_ref())?;
        within(state.query_deadline, no_longer_prepaid(database, advertiser.id.cast_signed())).await
    };
    let reopened = read.await.ok().filter(|numbers| !numbers.is_empty()).map(|numbers| {
        format!(
            "invoices that had used the money are open again. The PDF and XML of these still show what was prepaid: {}. \
             Send the advertiser its statement, or void them and issue them again",
            numbers.join(", ")
        )
    });
    reopened.into_iter().chain(credit_warning(state, advertiser).await).collect()
}

pub(super) async fn change_books<T>(
    state: &ApiState,
    change: impl Future<Output = Result<T, BooksError>>,
) -> Result<T, Problem> {
    books_outcome(state, change).await?.map_err(books_problem)
}

/// Repeats `attempt`, which checks a refund and records it, while the books refuse its [`CreditClaim`] as outdated.
pub(super) async fn until_current<T, F>(attempt: impl Fn() -> F) -> Result<T, Problem>
where
    F: Future<Output = Result<Result<T, BooksError>, Problem>>,
{
    let mut tries = 1;
    loop {
        match attempt().await? {
            Err(BooksError::NotPaid(PaymentFault::Outdated, _)) if tries < REFUND_TRIES_MAX => tries += 1,
            outcome => return outcome.map_err(books_problem),
        }
    }
}

/// As [`change_books`], for a caller that tells refusals apart.
pub(super) async fn books_outcome<T>(
    state: &ApiState,
    change: impl Future<Output = Result<T, BooksError>>,
) -> Result<Result<T, BooksError>, Problem> {
    // The change holds a connection while it waits for the lock of billing.
    let _turn = state.heavy_reads.long_query_turn().await?;
    let late = |_| Err(BooksError::Unavailable(format!("billing was busy for {} s", DEADLINE.as_secs()).into()));
    Ok(tokio::time::timeout(DEADLINE, change).await.unwrap_or_else(late))
}

/// No node changes the books of another cluster.
pub(super) async fn require_own_books(state: &ApiState) -> Result<&Database, Problem> {
    let database = configured(state.postgres.as_ref()).map_err(unavailable)?;
    within(state.query_deadline, require_owner(database, state.cluster_id())).await.map_err(unavailable)?;
    Ok(database)
}

pub(super) fn books_problem(error: BooksError) -> Problem {
    match error {
        BooksError::Refused(reason) => Problem::new(ProblemKind::BooksRefuse, reason),
        BooksError::NotPaid(fault, reason) => match fault {
            PaymentFault::Repeated => Problem::new(ProblemKind::AlreadyExists, reason).at("reference"),
            PaymentFault::KeyReused => Problem::new(ProblemKind::AlreadyExists, reason),
            PaymentFault::Closed => Problem::new(ProblemKind::InvoiceClosed, reason),
            PaymentFault::Day => Problem::invalid(reason).at("paid_on"),
            PaymentFault::Amount => Problem::invalid(reason).at("amount"),
            PaymentFault::Uncovered => Problem::new(ProblemKind::BooksRefuse, reason).at("amount"),
            PaymentFault::Outdated => Problem::new(ProblemKind::Overloaded, reason),
        },
        BooksError::Unavailable(cause) => Problem::new(
            ProblemKind::DatabaseUnavailable,
            format!("{cause}; it may have been done, so repeat the request unchanged"),
        ),
    }
}

/// A node without an access file knows no caller. The subject of a token may be any text.
pub(super) fn name_of(caller: Option<Extension<Principal>>) -> String {
    let name = caller.map(|Extension(caller)| caller.name).filter(|name| !name.is_empty());
    name.map_or_else(|| UNNAMED.to_owned(), |name| name.replace(char::is_control, "\u{fffd}"))
}

pub(super) fn one_line(field: &str, text: &str) -> Result<String, Problem> {
    let text = text.trim();
    if !(1..=REFERENCE_CHARS_MAX).contains(&text.chars().count()) || text.contains(char::is_control) {
        let detail = format!("{field} must be one line of 1 to {REFERENCE_CHARS_MAX} characters");
        return Err(Problem::invalid(detail).at(field));
    }
    Ok(text.to_owned())
}

fn payment_of(
    input: PaymentInput,
    number: String,
    currency: Currency,
    recorded_by: String,
) -> Result<NewPayment, Problem> {
    let invalid = |field: &str, detail: String| Problem::invalid(detail).at(field);
    let Some(Money { amount_micros, .. }) = read_money(input.amount).filter(|amount| amount.currency == currency)
    else {
        let example = format!("{{\"amount_micros\": 5000000, \"currency\": \"{currency}\"}}");
        return Err(invalid("amount", format!("amount must be money in the invoice's currency, such as {example}")));
    };
    let (paid_on, reference) = day_and_reference(input.paid_on.as_ref(), input.reference.as_ref())?;
    Ok(NewPayment { number, amount_micros, paid_on, reference, recorded_by, key: None, claim: None })
}

/// The fields `paid_on` and `reference` of a transfer.
pub(super) fn day_and_reference(
    paid_on: Option<&Value>,
    reference: Option<&Value>,
) -> Result<(NaiveDate, String), Problem> {
    let Some(paid_on) = paid_on.and_then(Value::as_str).and_then(|day| day.parse::<Day>().ok()) else {
        return Err(Problem::invalid("paid_on must be a day, such as 2026-12-15").at("paid_on"));
    };
    Ok((paid_on.date(), one_line("reference", reference.and_then(Value::as_str).unwrap_or_default())?))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_field_that_is_missing_or_wrong_is_named() {
        let paid = |field: &str, value: Value| {
            let amount = json!({"amount_micros": 5_000_000, "currency": "USD"});
            let mut body = json!({"amount": amount, "paid_on": "2026-12-15", "reference": "TR-1"});
            body[field] = value;
            payment_of(serde_json::from_value(body).unwrap(), "T-000001".to_owned(), Currency::USD, name_of(None))
        };
        let payment = paid("reference", json!(" TR-2 ")).unwrap();
        assert_eq!((payment.reference.as_str(), payment.recorded_by.as_str()), ("TR-2", UNNAMED));
        for (field, wrong) in [
            ("amount", json!({"amount_micros": 5_000_000, "currency": "EUR"})),
            ("amount", json!(5)),
            ("paid_on", Value::Null),
            ("paid_on", json!("15.12.2026")),
            ("reference", json!(" ")),
            ("reference", json!("TR\u{0}1")),
            ("reference", json!("x".repeat(REFERENCE_CHARS_MAX + 1))),
        ] {
            assert_eq!(paid(field, wrong).unwrap_err().errors[0].field.as_deref(), Some(field));
        }
    }
}
