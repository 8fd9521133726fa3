//! `POST /v1/billing/issue`: issues the invoices of a month.

use std::sync::Arc;
use std::time::Duration;

use axum::Json;
use axum::extract::State;
use axum::http::StatusCode;
use clicktally_ports::books::IssuedMonth;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::payments::{books_problem, require_own_books};
use super::preview::{month_of, require_primary};
use crate::problem::Problem;
use crate::request::body_bytes::BodyBytes;
use crate::state::ApiState;

/// Proxies end a silent request after a minute.
const DEADLINE: Duration = Duration::from_secs(20);

#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct IssueInput {
    /// A month such as 2026-12, in UTC.
    period: String,
}

#[derive(Debug, Serialize, ToSchema)]
pub struct IssueOutput {
    /// False while the issue goes on. Repeat the request to wait for its end.
    pub is_done: bool,
    /// The numbers of the new invoices and credit notes.
    pub issued: Vec<String>,
    /// Who got no invoice, which days have no signed proof, and which clicks nobody is billed for, each with its reason.
    pub warnings: Vec<String>,
}

/// Issue the invoices of a month
///
/// Does what `clicktally billing issue` does: bills the days that are due, proves them, and puts all final days up
/// to the end of the month on invoices. It is safe to repeat, and issues nothing twice.
#[utoipa::path(
    post, path = "/v1/billing/issue", tag = "invoices", request_body = IssueInput,
    responses(
        (status = 200, body = IssueOutput),
        (status = 202, description = "It takes longer than 20 s, and goes on", body = IssueOutput),
        (status = 400, body = Problem),
        (status = 409, description = "The month is not over, one of its days cannot be finalised, or the seller is not named", body = Problem),
        (status = 421, description = "This is a secondary region", body = Problem),
        (status = 503, description = "PostgreSQL, Kafka or the archive did not answer; some invoices may have been issued", body = Problem),
    )
)]
pub async fn issue_invoices(
    State(state): State<Arc<ApiState>>,
    body: BodyBytes,
) -> Result<(StatusCode, Json<IssueOutput>), Problem> {
    let IssueInput { period } = body.json()?;
    month_of(&period).map_err(|problem| problem.at("period"))?;
    require_primary(&state)?;
    require_own_books(&state).await?;
    let issued =
        tokio::time::timeout(DEADLINE, state.books.issue(&period)).await.ok().transpose().map_err(books_problem)?;
    let is_done = issued.is_some();
    let IssuedMonth { numbers, warnings } = issued.unwrap_or_default();
    let status = if is_done { StatusCode::OK } else { StatusCode::ACCEPTED };
    Ok((status, Json(IssueOutput { is_done, issued: numbers, warnings })))
}
