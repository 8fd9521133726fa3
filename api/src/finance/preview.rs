//! `GET /v1/billing/preview`: the invoices that a month would get now.

use std::sync::Arc;
use std::time::Duration;

use axum::Json;
use axum::extract::State;
use chrono::NaiveDate;
use clicktally_database::Day;
use clicktally_ports::books::{DebtorKey, PreviewQuery, PreviewedInvoice};
use clicktally_proto::money::Currency;
use serde::Serialize;
use utoipa::ToSchema;

use crate::problem::{Problem, ProblemKind};
use crate::request::page::{Limit, read_cursor};
use crate::request::query::QueryParameters;
use crate::state::ApiState;
use crate::text_forms::money_body::MoneyBody;
use crate::text_forms::query_parameters::{Parameters, refuse_unknown};

const DEADLINE: Duration = Duration::from_secs(60);

#[derive(Debug, Serialize, ToSchema)]
pub struct InvoicePreview {
    /// One for each advertiser and currency.
    pub items: Vec<PreviewItem>,
    /// The days up to the end of the month whose amounts are missing or outdated. The issue bills them first, so the
    /// amounts are final only if there is none.
    pub open_days: Vec<String>,
    /// What the invoices would lack, such as clicks of unknown campaigns, with the remedy.
    pub warnings: Vec<String>,
    /// The `cursor` of the next page; null on the last one. A page may be short and still have a next one.
    pub next_cursor: Option<String>,
    /// The same as `next_cursor`.
    pub next: Option<String>,
}

/// An advertiser's invoice less its credit notes, so the amounts may be below zero.
#[derive(Debug, Serialize, ToSchema)]
pub struct PreviewItem {
    pub advertiser_id: String,
    /// Empty if the advertiser is not registered.
    pub name: String,
    pub net: MoneyBody,
    pub tax: MoneyBody,
    pub payable: MoneyBody,
    /// What deposits and earlier credit notes would pay of it.
    pub prepaid: MoneyBody,
    /// Why the invoice cannot be issued, and the remedy. The amounts are then neither rounded nor taxed.
    pub obstacle: Option<String>,
}

impl From<PreviewedInvoice> for PreviewItem {
    fn from(previewed: PreviewedInvoice) -> PreviewItem {
        let PreviewedInvoice { advertiser_id, name, net, tax, payable, prepaid, obstacle } = previewed;
        let [net, tax, payable, prepaid] = [net, tax, payable, prepaid].map(MoneyBody::from);
        PreviewItem { advertiser_id, name, net, tax, payable, prepaid, obstacle }
    }
}

/// Preview the invoices of a month
///
/// Returns what `clicktally billing issue` would put on invoices: all final days up to the end of the month that
/// are on no invoice yet, and all pending adjustments. It changes nothing, and may take seconds.
#[utoipa::path(
    get, path = "/v1/billing/preview", tag = "invoices",
    params(
        ("period" = String, Query, description = "a month such as 2026-12, in UTC"),
        ("cursor" = Option<String>, Query, description = "next_cursor of the previous page"),
        ("limit" = Option<u32>, Query, description = "1 to 1,000, default 100; a page has at most 200 items"),
    ),
    responses(
        (status = 200, body = InvoicePreview),
        (status = 421, description = "This is a secondary region", body = Problem),
        (status = 503, description = "PostgreSQL did not answer in time, or too many long reads are in flight", body = Problem),
    )
)]
pub async fn preview_invoices(
    State(state): State<Arc<ApiState>>,
    QueryParameters(parameters): QueryParameters,
) -> Result<Json<InvoicePreview>, Problem> {
    let query = query_of(&parameters)?;
    require_primary(&state)?;
    let _turn = state.heavy_reads.long_query_turn().await?;
    let page = tokio::time::timeout(DEADLINE, state.books.preview(query)).await;
    let page = page.unwrap_or_else(|_| Err(format!("it took longer than {} s; lower the limit", DEADLINE.as_secs())));
    let failed =
        |cause: String| Problem::new(ProblemKind::DatabaseUnavailable, format!("the preview cannot be made: {cause}"));
    let page = page.map_err(failed)?;
    let next = page.next.map(|(advertiser_id, currency)| format!("{advertiser_id}.{currency}"));
    Ok(Json(InvoicePreview {
        items: page.items.into_iter().map(PreviewItem::from).collect(),
        open_days: page.open_days.iter().map(ToString::to_string).collect(),
        warnings: page.warnings,
        next_cursor: next.clone(),
        next,
    }))
}

pub(super) fn require_primary(state: &ApiState) -> Result<(), Problem> {
    if state.region_link.primary.is_some() {
        return Err(Problem::new(ProblemKind::NotPrimary, "this is a secondary region: ask the primary, which bills"));
    }
    Ok(())
}

/// The first day of a month that is written as `YYYY-MM`.
pub(super) fn month_of(period: &str) -> Result<NaiveDate, Problem> {
    let first = format!("{period}-01").parse::<Day>().ok().filter(|_| period.len() == "YYYY-MM".len());
    first.map(Day::date).ok_or_else(|| Problem::invalid("period must be a month, such as 2026-12"))
}

fn query_of(parameters: &Parameters) -> Result<PreviewQuery, Problem> {
    refuse_unknown(parameters, &["period", "cursor", "limit"])?;
    let month = month_of(parameters.get("period").map_or("", String::as_str))?;
    let after = read_cursor(parameters, parse_cursor)?;
    Ok(PreviewQuery { month, after, items_max: Limit::STANDARD.of(parameters)? })
}

fn parse_cursor(text: &str) -> Option<DebtorKey> {
    let (advertiser_id, currency) = text.split_once('.')?;
    Some((advertiser_id.parse().ok()?, Currency::try_from(currency.to_owned()).ok()?))
}
