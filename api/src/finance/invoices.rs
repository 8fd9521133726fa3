//! `/v1/invoices`: numbered invoices, as data and in the forms in which they are sent. Once issued they never change.

use std::sync::Arc;

use axum::Json;
use axum::extract::State;
use axum::http::header;
use axum::response::{IntoResponse, Response};
use chrono::NaiveDate;
use clicktally_capture::json_scalar::text_id;
use clicktally_database::Day;
use clicktally_database::billing::{
    ClosedState, InvoiceState, IssuedInvoice, Payment, issued_invoice, issued_invoices, payments_in_force, payments_of,
};
use clicktally_forms::{Invoice, InvoiceKind, Line, Party, TaxCategory, Totals};
use clicktally_proto::money::{Currency, Money};
use serde::Serialize;
use utoipa::ToSchema;

use super::evidence::InvoiceEvidence;
use super::forms::FORMS;
use crate::access::principal::Tenant;
use crate::catalogue::advertiser_body::AddressBody;
use crate::problem::{Problem, ProblemKind};
use crate::queries::history_error::{configured, unavailable, within};
use crate::request::page::{Limit, cut_page};
use crate::request::path_text::PathText;
use crate::request::query::QueryParameters;
use crate::state::ApiState;
use crate::text_forms::exact_number::ExactNumber;
use crate::text_forms::money_body::MoneyBody;
use crate::text_forms::query_parameters::refuse_unknown;

#[derive(Debug, Serialize, ToSchema)]
pub struct InvoiceSummary {
    pub number: String,
    /// `invoice` or `credit_note`.
    pub kind: String,
    pub advertiser_id: String,
    /// Days in UTC, both inclusive.
    pub from: String,
    pub to: String,
    pub issued_on: String,
    pub due_on: String,
    /// With tax. A credit note pays it back.
    pub payable: MoneyBody,
    /// What payments and set-offs leave of `payable`. Zero if it is paid or void.
    pub open: MoneyBody,
    /// The invoice that a credit note corrects.
    pub corrects: Option<String>,
    /// `open`, `paid` or `void`. A partly paid invoice is open, and one whose payment is undone is open again. Nothing
    /// is owed on a void invoice, and its clicks are on another one.
    pub state: &'static str,
    /// When it was paid in full or declared void.
    pub closed_on: Option<String>,
    /// Something is open after `due_on`, in UTC. A credit note is never overdue.
    pub overdue: bool,
    /// What needs attention after a change of its payments. Absent if nothing does.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schema(required = false)]
    pub warnings: Vec<String>,
}

impl InvoiceSummary {
    pub(super) fn of(invoice: IssuedInvoice, today: NaiveDate) -> InvoiceSummary {
        InvoiceSummary {
            overdue: invoice.is_overdue(today),
            warnings: Vec::new(),
            number: invoice.number,
            kind: invoice.kind,
            advertiser_id: invoice.advertiser,
            from: invoice.first_day.to_string(),
            to: invoice.last_day.to_string(),
            issued_on: invoice.issued_on.to_string(),
            due_on: invoice.due_on.to_string(),
            payable: Money { amount_micros: invoice.payable_micros, currency: invoice.currency }.into(),
            open: Money { amount_micros: invoice.open_micros, currency: invoice.currency }.into(),
            corrects: invoice.corrects,
            state: invoice.closed.map_or("open", |(state, _)| state.as_str()),
            closed_on: invoice.closed.map(|(_, on)| on.to_string()),
        }
    }
}

#[derive(Debug, Serialize, ToSchema)]
pub struct InvoicePage {
    /// In order of their numbers.
    pub items: Vec<InvoiceSummary>,
    /// Send it as `cursor` to get the next page; null on the last page.
    pub next_cursor: Option<String>,
    /// The same as `next_cursor`.
    pub next: Option<String>,
}

#[derive(Debug, Serialize, ToSchema)]
pub struct InvoiceOutput {
    #[serde(flatten)]
    pub summary: InvoiceSummary,
    pub seller: InvoiceParty,
    pub buyer: InvoiceParty,
    /// The sum of the lines and the adjustments, rounded to what can be paid.
    pub net: MoneyBody,
    pub tax: MoneyBody,
    /// `standard`, `reverse_charge`, `exempt`, `export` or `out_of_scope`.
    #[schema(value_type = String)]
    pub tax_category: TaxCategory,
    /// In hundredths of a percent. Only `standard` has a rate.
    pub tax_rate_basis_points: u32,
    pub lines: Vec<InvoiceLine>,
    /// The other formats show them after the lines. No proof covers them.
    pub adjustments: Vec<InvoiceAdjustment>,
    /// What deposits and credit notes paid of `payable` when the invoice was issued. It is among `payments`.
    pub prepaid: MoneyBody,
    /// Null on an invoice without clicks, and on one of an earlier build.
    pub evidence: Option<InvoiceEvidence>,
    /// The key with which the seller signs proofs now. Null if this node has no `[invoices] key_file`.
    pub public_key: Option<String>,
    /// The payments and set-offs that are not undone, in the order in which they were recorded.
    pub payments: Vec<InvoicePayment>,
    pub how_to_pay: HowToPay,
}

#[derive(Debug, Serialize, ToSchema)]
pub struct InvoiceAdjustment {
    pub adjustment_id: String,
    pub text: String,
    /// What it adds to `net`. So goodwill is below zero on an invoice, and above zero on a credit note.
    pub amount: MoneyBody,
}

#[derive(Debug, Serialize, ToSchema)]
pub struct InvoicePayment {
    /// It names the payment in a request that undoes it.
    pub payment_id: String,
    pub amount: MoneyBody,
    /// What was transferred beyond `amount`, and has joined the deposits. Absent if nothing was.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub excess: Option<MoneyBody>,
    pub paid_on: String,
    /// The bank's reference, or which credit note was set off.
    pub reference: String,
    /// Null for an advertiser.
    pub recorded_by: Option<String>,
}

impl InvoicePayment {
    fn of(payment: &Payment, currency: Currency, tenant: Tenant) -> InvoicePayment {
        InvoicePayment {
            payment_id: payment.payment_id.clone(),
            amount: Money { amount_micros: payment.amount_micros, currency }.into(),
            excess: (payment.excess_micros > 0)
                .then(|| Money { amount_micros: payment.excess_micros, currency }.into()),
            paid_on: payment.paid_on.to_string(),
            reference: payment.reference.clone(),
            recorded_by: tenant.0.is_none().then(|| payment.recorded_by.clone()),
        }
    }
}

/// As it was when the invoice was issued. All is null on a credit note and on a void invoice.
#[derive(Debug, Default, Serialize, ToSchema)]
pub struct HowToPay {
    /// The seller's name, if there is an IBAN.
    pub account_name: Option<String>,
    pub iban: Option<String>,
    pub bic: Option<String>,
    /// What to quote with the payment: the invoice's number.
    pub reference: Option<String>,
    /// The seller's own text.
    pub terms: Option<String>,
}

impl HowToPay {
    fn of(issued: &IssuedInvoice, invoice: &Invoice) -> HowToPay {
        if invoice.kind == InvoiceKind::CreditNote || matches!(issued.closed, Some((ClosedState::Void, _))) {
            return HowToPay::default();
        }
        let payment = invoice.payment.clone().unwrap_or_default();
        let given = |text: String| Some(text).filter(|text| !text.is_empty());
        HowToPay {
            account_name: (!payment.iban.is_empty()).then(|| invoice.seller.name.clone()),
            iban: given(payment.iban),
            bic: given(payment.bic),
            reference: Some(invoice.number.clone()),
            terms: given(payment.text),
        }
    }
}

#[derive(Debug, Serialize, ToSchema)]
pub struct InvoiceParty {
    pub name: String,
    #[serde(flatten)]
    pub address: AddressBody,
}

impl From<Party> for InvoiceParty {
    fn from(Party { name, street, city, postal_code, country, vat_id }: Party) -> InvoiceParty {
        InvoiceParty { name, address: AddressBody { street, city, postal_code, country, vat_id } }
    }
}

/// Clicks of one campaign at one price, in the words of the Media Rating Council.
#[derive(Debug, Serialize, ToSchema)]
pub struct InvoiceLine {
    pub campaign_id: String,
    pub campaign: String,
    /// `insertion_order` and `line_item` are those of /v1/campaigns/{campaign_id}/order when the invoice was issued.
    pub insertion_order: Option<String>,
    pub line_item: Option<String>,
    /// When the clicks happened. Late clicks are of an earlier month than their invoice.
    pub from: String,
    pub to: String,
    /// All measured clicks.
    pub gross: ExactNumber,
    pub duplicates: ExactNumber,
    /// Found by rules that hold for each click, such as lists of known robots.
    pub general_invalid: ExactNumber,
    /// Found by comparing clicks.
    pub sophisticated_invalid: ExactNumber,
    pub billable: ExactNumber,
    pub price: MoneyBody,
    /// The lines and adjustments of an invoice sum to `net`.
    pub amount: MoneyBody,
    /// Such as why the clicks were given away, or what a late line changes.
    pub cause: Option<String>,
}

impl InvoiceLine {
    fn of(line: &Line, amount: MoneyBody, currency: Currency) -> InvoiceLine {
        InvoiceLine {
            campaign_id: line.campaign_id.clone(),
            campaign: line.name.clone(),
            insertion_order: line.insertion_order.clone(),
            line_item: line.line_item.clone(),
            from: line.from.to_string(),
            to: line.to.to_string(),
            gross: line.clicks.gross().into(),
            duplicates: line.clicks.duplicates.into(),
            general_invalid: line.clicks.general_invalid.into(),
            sophisticated_invalid: line.clicks.sophisticated_invalid.into(),
            billable: line.clicks.billable.into(),
            price: Money { amount_micros: line.price_micros, currency }.into(),
            amount,
            cause: line.cause.clone(),
        }
    }
}

/// List invoices
///
/// Returns one page of issued invoices and credit notes, ordered by number. Send `next_cursor` as `cursor` to get the
/// next page.
#[utoipa::path(
    get, path = "/v1/invoices", tag = "invoices",
    params(
        ("advertiser_id" = Option<String>, Query, description = "only those of one advertiser"),
        ("state" = Option<String>, Query, description = "open, overdue, paid or void; open includes overdue"),
        ("cursor" = Option<String>, Query, description = "next_cursor of the previous page"),
        ("limit" = Option<u32>, Query, description = "1 to 1,000, default 100"),
    ),
    responses(
        (status = 200, body = InvoicePage),
        (status = 400, body = Problem),
        (status = 503, description = "PostgreSQL did not answer", body = Problem),
    )
)]
pub async fn list_invoices(
    State(state): State<Arc<ApiState>>,
    tenant: Tenant,
    QueryParameters(parameters): QueryParameters,
) -> Result<Json<InvoicePage>, Problem> {
    refuse_unknown(&parameters, &["advertiser_id", "state", "cursor", "limit"])?;
    let today = today(&state);
    let wanted = match parameters.get("state").map(String::as_str) {
        None => None,
        Some("open") => Some(InvoiceState::Open),
        Some("overdue") => Some(InvoiceState::Overdue { today }),
        Some("paid") => Some(InvoiceState::Closed(ClosedState::Paid)),
        Some("void") => Some(InvoiceState::Closed(ClosedState::Void)),
        Some(_) => return Err(Problem::invalid("state must be open, overdue, paid or void")),
    };
    let limit = Limit::STANDARD.of(&parameters)? as usize;
    let advertiser = parameters.get("advertiser_id").map(|id| text_id("advertiser_id", id)).transpose();
    let advertiser = advertiser.map_err(Problem::invalid)?.map(|id| id.id);
    if advertiser.is_some_and(|advertiser| !tenant.sees(advertiser)) {
        return Ok(Json(InvoicePage { items: Vec::new(), next_cursor: None, next: None }));
    }
    let advertiser = tenant.0.or(advertiser);
    let after = parameters.get("cursor").map_or("", String::as_str);
    let database = configured(state.postgres.as_ref()).map_err(unavailable)?;
    let found = within(state.query_deadline, issued_invoices(database, advertiser, wanted, after, limit + 1)).await;
    let mut found = found.map_err(unavailable)?;
    let next = cut_page(&mut found, limit, |last| last.number.clone());
    Ok(Json(InvoicePage {
        items: found.into_iter().map(|invoice| InvoiceSummary::of(invoice, today)).collect(),
        next_cursor: next.clone(),
        next,
    }))
}

/// Get an invoice
///
/// The number alone returns JSON. A file extension selects another format: `.pdf` for people, `.xml` for the buyer's
/// accounting system (EN 16931 in UBL), `.csv` for the lines, `.focus.csv` for cost reports.
#[utoipa::path(
    get, path = "/v1/invoices/{invoice}", tag = "invoices",
    params(("invoice" = String, Path, description = "a number, as CT-000001, optionally with a file extension")),
    responses(
        (status = 200, content(
            (InvoiceOutput = "application/json"), (Vec<u8> = "application/pdf"), (String = "application/xml"), (String = "text/csv"),
        )),
        (status = 404, body = Problem),
        (status = 410, description = "the invoice is void, and is available only as JSON", body = Problem),
        (status = 503, description = "PostgreSQL did not answer", body = Problem),
    )
)]
pub async fn get_invoice(
    State(state): State<Arc<ApiState>>,
    tenant: Tenant,
    PathText(invoice): PathText,
) -> Result<Response, Problem> {
    let (number, ending) = invoice.split_once('.').map_or((invoice.as_str(), None), |(a, b)| (a, Some(b)));
    let form = ending.map(|ending| FORMS.iter().find(|form| form.ending == ending).ok_or_else(|| unknown(&invoice)));
    let form = form.transpose()?;
    let (issued, content, totals) = look_up(&state, tenant, number).await?;
    let Some(form) = form else {
        let database = configured(state.postgres.as_ref()).map_err(unavailable)?;
        let recorded = within(state.query_deadline, payments_of(database, number)).await.map_err(unavailable)?;
        let public_key = state.line_proofs.public_key().await;
        let payments =
            payments_in_force(&recorded).map(|one| InvoicePayment::of(one, issued.currency, tenant)).collect();
        let output = InvoiceOutput { public_key, payments, ..output_of(issued, content, &totals, today(&state)) };
        return Ok(Json(output).into_response());
    };
    refuse_void(&issued)?;
    // A long invoice takes some milliseconds to draw.
    let drawn = tokio::task::spawn_blocking(move || (form.write)(&content, &totals, &state.fonts)).await;
    let bytes = drawn.map_err(|error| broken(&error))?.map_err(|error| broken(&error))?;
    let file = format!("inline; filename=\"{invoice}\"");
    Ok(([(header::CONTENT_TYPE, form.content_type.to_owned()), (header::CONTENT_DISPOSITION, file)], bytes)
        .into_response())
}

/// List the lines of an invoice
///
/// Each line covers the clicks of one campaign at one price: gross, duplicate, invalid and billable clicks, and the
/// amount.
#[utoipa::path(
    get, path = "/v1/invoices/{number}/lines", tag = "invoices", params(("number" = String, Path)),
    responses(
        (status = 200, body = Vec<InvoiceLine>),
        (status = 404, body = Problem),
        (status = 503, description = "PostgreSQL did not answer", body = Problem),
    )
)]
pub async fn get_invoice_lines(
    State(state): State<Arc<ApiState>>,
    tenant: Tenant,
    PathText(number): PathText,
) -> Result<Json<Vec<InvoiceLine>>, Problem> {
    let (issued, content, totals) = look_up(&state, tenant, &number).await?;
    Ok(Json(output_of(issued, content, &totals, today(&state)).lines))
}

/// Bookkeeping that reads a file takes it for an invoice that is owed.
pub(super) fn refuse_void(issued: &IssuedInvoice) -> Result<(), Problem> {
    let Some((ClosedState::Void, on)) = &issued.closed else { return Ok(()) };
    let number = &issued.number;
    let detail = format!("invoice {number} is void since {on}: GET /v1/invoices/{number} shows what it said");
    Err(Problem::new(ProblemKind::InvoiceVoid, detail))
}

pub(super) async fn look_up(
    state: &ApiState,
    tenant: Tenant,
    number: &str,
) -> Result<(IssuedInvoice, Invoice, Totals), Problem> {
    let database = configured(state.postgres.as_ref()).map_err(unavailable)?;
    let found = within(state.query_deadline, issued_invoice(database, number)).await.map_err(unavailable)?;
    let is_shown = |advertiser: &str| text_id("advertiser_id", advertiser).is_ok_and(|id| tenant.sees(id.id));
    let found = found.filter(|(issued, _)| is_shown(&issued.advertiser));
    let (issued, content) = found.ok_or_else(|| unknown(number))?;
    let content: Invoice = serde_json::from_value(content).map_err(|error| broken(&error))?;
    let totals = Totals::of(&content).map_err(|error| broken(&error))?;
    Ok((issued, content, totals))
}

/// In UTC, as the dates of invoices are.
pub(super) fn today(state: &ApiState) -> NaiveDate {
    Day::of(state.clock.now_ms()).map_or(NaiveDate::MAX, Day::date)
}

fn output_of(issued: IssuedInvoice, invoice: Invoice, totals: &Totals, today: NaiveDate) -> InvoiceOutput {
    let currency = invoice.currency;
    let unit = 10_i64.pow(6 - totals.decimals);
    let money = |amount: i64| Money { amount_micros: amount.saturating_mul(unit), currency }.into();
    let lines = invoice.lines.iter().zip(&totals.lines);
    let adjustments = invoice.adjustments.iter().map(|one| InvoiceAdjustment {
        adjustment_id: one.adjustment_id.clone(),
        text: one.text.clone(),
        amount: Money { amount_micros: one.amount_micros, currency }.into(),
    });
    InvoiceOutput {
        adjustments: adjustments.collect(),
        prepaid: money(totals.prepaid),
        how_to_pay: HowToPay::of(&issued, &invoice),
        summary: InvoiceSummary::of(issued, today),
        lines: lines.map(|(line, amount)| InvoiceLine::of(line, money(*amount), currency)).collect(),
        seller: invoice.seller.into(),
        buyer: invoice.buyer.into(),
        evidence: invoice.evidence.map(InvoiceEvidence::from),
        net: money(totals.net),
        tax: money(totals.tax),
        tax_category: invoice.tax.category,
        tax_rate_basis_points: invoice.tax.rate_basis_points,
        public_key: None,
        payments: Vec::new(),
    }
}

fn unknown(invoice: &str) -> Problem {
    let detail =
        format!("there is no invoice {invoice}: write its number, or its number with .pdf, .xml, .csv or .focus.csv");
    Problem::new(ProblemKind::NotFound, detail)
}

fn broken(error: &dyn std::fmt::Display) -> Problem {
    tracing::error!(%error, "an issued invoice cannot be shown: report this defect");
    Problem::new(ProblemKind::DatabaseUnavailable, format!("the invoice cannot be shown: {error}"))
}
