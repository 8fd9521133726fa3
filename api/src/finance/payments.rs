//! `POST /v1/invoices/{number}/payments`: records that money has arrived.

use std::sync::Arc;
use std::time::Duration;

use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use axum::{Extension, Json};
use clicktally_database::Day;
use clicktally_database::audit::require_owner;
use clicktally_ports::books::{NewPayment, PaymentFault, Unpaid};
use clicktally_proto::money::Currency;
use serde::Deserialize;
use serde_json::Value;
use utoipa::ToSchema;

use super::invoices::{InvoiceSummary, look_up, refuse_void, today};
use crate::access::principal::{Principal, Tenant, UNNAMED};
use crate::problem::{Problem, ProblemKind};
use crate::queries::history_error::{configured, unavailable, within};
use crate::request::body_bytes::BodyBytes;
use crate::request::idempotency::idempotency_key;
use crate::request::path_text::PathText;
use crate::state::ApiState;
use crate::text_forms::money_body::MoneyBody;

const REFERENCE_CHARS_MAX: usize = 200;
/// It includes the wait while a day is billed or finalised.
const DEADLINE: Duration = Duration::from_secs(20);

// The fields are read one by one, so that a refusal can name its field.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct PaymentInput {
    /// In the invoice's currency, and at most what is open.
    #[schema(value_type = MoneyBody)]
    amount: Option<Value>,
    /// The day on which the money arrived, from the day of issue to today in UTC.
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
/// otherwise 409.
#[utoipa::path(
    post, path = "/v1/invoices/{number}/payments", tag = "invoices", request_body = PaymentInput,
    params(
        ("number" = String, Path),
        ("Idempotency-Key" = Option<String>, Header, description = "any text of up to 255 ASCII characters"),
    ),
    responses(
        (status = 201, description = "The invoice after the payment", body = InvoiceSummary),
        (status = 400, description = "A field is not valid, or the amount is more than is open", body = Problem),
        (status = 404, body = Problem),
        (status = 409, description = "The payment is recorded already, or the invoice is paid", body = Problem),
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
    let may_be_repeat = idempotency_key(&headers)?.is_some();
    let input = body.json::<PaymentInput>()?;
    let (issued, ..) = look_up(&state, Tenant(None), &number).await?;
    refuse_void(&issued)?;
    let caller = caller.map(|Extension(caller)| caller.name).unwrap_or_default();
    let payment = payment_of(input, issued.number, issued.currency, &caller)?;
    let database = configured(state.postgres.as_ref()).map_err(unavailable)?;
    within(state.query_deadline, require_owner(database, state.cluster_id())).await.map_err(unavailable)?;

    // It holds a connection while it waits for the lock of billing.
    let turn = state.heavy_reads.long_query_turn().await?;
    let recorded = tokio::time::timeout(DEADLINE, state.books.record_payment(payment)).await;
    drop(turn);
    let late = || Unpaid::Unavailable(format!("billing was busy for {} s", DEADLINE.as_secs()));
    match recorded.unwrap_or_else(|_| Err(late())) {
        Ok(()) => {}
        Err(Unpaid::Refused(PaymentFault::Repeated, _)) if may_be_repeat => {}
        Err(unpaid) => return Err(problem_of(unpaid)),
    }
    let (issued, ..) = look_up(&state, Tenant(None), &number).await?;
    Ok((StatusCode::CREATED, Json(InvoiceSummary::of(issued, today(&state)))))
}

/// `caller` is empty on a node without an access file.
fn payment_of(input: PaymentInput, number: String, currency: Currency, caller: &str) -> Result<NewPayment, Problem> {
    let invalid = |field: &str, detail: String| Problem::invalid(detail).at(field);
    let amount = input.amount.and_then(|amount| serde_json::from_value::<MoneyBody>(amount).ok());
    let amount_micros =
        amount.filter(|amount| amount.currency == currency).and_then(|amount| amount.amount_micros.to_i64());
    let Some(amount_micros) = amount_micros else {
        let example = format!("{{\"amount_micros\": 5000000, \"currency\": \"{currency}\"}}");
        return Err(invalid("amount", format!("amount must be money in the invoice's currency, such as {example}")));
    };
    let Some(paid_on) = input.paid_on.as_ref().and_then(Value::as_str).and_then(|day| day.parse::<Day>().ok()) else {
        return Err(invalid("paid_on", "paid_on must be a day, such as 2026-12-15".to_owned()));
    };
    let reference = input.reference.as_ref().and_then(Value::as_str).unwrap_or_default().trim();
    if !(1..=REFERENCE_CHARS_MAX).contains(&reference.chars().count()) || reference.contains(char::is_control) {
        let detail = format!("reference must be one line of 1 to {REFERENCE_CHARS_MAX} characters");
        return Err(invalid("reference", detail));
    }
    // The subject of a token may be any text.
    let recorded_by = if caller.is_empty() { UNNAMED.to_owned() } else { caller.replace(char::is_control, "\u{fffd}") };
    Ok(NewPayment { number, amount_micros, paid_on: paid_on.date(), reference: reference.to_owned(), recorded_by })
}

fn problem_of(unpaid: Unpaid) -> Problem {
    match unpaid {
        Unpaid::Refused(PaymentFault::Repeated, reason) => {
            Problem::new(ProblemKind::AlreadyExists, reason).at("reference")
        }
        Unpaid::Refused(PaymentFault::Closed, reason) => Problem::new(ProblemKind::InvoiceClosed, reason),
        Unpaid::Refused(PaymentFault::Day, reason) => Problem::invalid(reason).at("paid_on"),
        Unpaid::Refused(PaymentFault::Amount, reason) => Problem::invalid(reason).at("amount"),
        Unpaid::Unavailable(cause) => {
            let detail = format!("{cause}; the payment may have been recorded, so repeat the request unchanged");
            Problem::new(ProblemKind::DatabaseUnavailable, detail)
        }
    }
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
            payment_of(serde_json::from_value(body).unwrap(), "T-000001".to_owned(), Currency::USD, "")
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
