//! The proof of an invoice line, and the program that checks it.

use std::sync::Arc;
use std::time::Duration;

use axum::extract::State;
use axum::http::header;
use axum::response::{IntoResponse, Response};
use clicktally_ports::Unproven;

use super::invoices::{look_up, refuse_void};
use crate::access::principal::Tenant;
use crate::problem::{Problem, ProblemKind};
use crate::request::path_text::PathText;
use crate::state::ApiState;

/// A proof is made in memory, which takes some hundred bytes a click.
const CLICKS_MAX: u64 = 250_000;
/// It includes the wait for other callers' proofs.
const DEADLINE: Duration = Duration::from_secs(120);

static VERIFIER: &str = include_str!("../../../billing/proof/verify_invoice.py");

/// Download the proof of an invoice line
///
/// Returns the line's clicks, tied to the seller's signed Merkle tree. Save the file unchanged, and check it offline
/// with `/v1/verify_invoice.py` and the seller's public key. The first download reads the archive, so it may take
/// seconds. The proof is then kept for a week, also if its caller has given up.
#[utoipa::path(
    get, path = "/v1/invoices/{number}/lines/{line}/proof", tag = "invoices",
    params(("number" = String, Path), ("line" = u32, Path, description = "counts from 1")),
    responses(
        (status = 200, content((Vec<u8> = "application/octet-stream"))),
        (status = 404, body = Problem),
        (status = 409, description = "The line is not signed, was given away, is an adjustment, or has more than 250,000 clicks", body = Problem),
        (status = 410, description = "The invoice is void", body = Problem),
        (status = 503, description = "PostgreSQL or the archive cannot be read, or not in time", body = Problem),
    )
)]
pub async fn get_line_proof(
    State(state): State<Arc<ApiState>>,
    tenant: Tenant,
    PathText((number, line)): PathText<(String, String)>,
) -> Result<Response, Problem> {
    let line: usize = line.parse().map_err(|_| Problem::invalid("line must be a whole number, counted from 1"))?;
    let (issued, invoice, _) = look_up(&state, tenant, &number).await?;
    refuse_void(&issued)?;
    if invoice.adjustment_at(line).is_some() {
        let detail = format!("line {line} is an adjustment, and no proof covers it: proofs are of clicks");
        return Err(Problem::new(ProblemKind::NotProven, detail));
    }
    let clicks = line.checked_sub(1).and_then(|place| invoice.lines.get(place)).map(|line| line.clicks.billable);
    let clicks = clicks.ok_or_else(|| {
        let count = invoice.lines.len() + invoice.adjustments.len();
        Problem::new(ProblemKind::NotFound, format!("invoice {number} has the lines 1 to {count}"))
    })?;
    let by_seller = match tenant.0 {
        Some(_) => "ask the seller for the proof of this line".to_owned(),
        None => format!("make the file with `clicktally audit --invoice-line {number}/{line} --proof`"),
    };
    if clicks > CLICKS_MAX {
        let detail = format!("the line has {clicks} clicks, and a download holds {CLICKS_MAX}: {by_seller}");
        return Err(Problem::new(ProblemKind::LimitReached, detail));
    }
    let made = tokio::time::timeout(DEADLINE, state.line_proofs.proof(&number, line)).await.map_err(|_| {
        let detail =
            format!("the proof took longer than {} s: try again in a few minutes, or {by_seller}", DEADLINE.as_secs());
        Problem::new(ProblemKind::HistoryUnavailable, detail)
    })?;
    let proof = made.map_err(|unproven| problem_of(unproven, tenant))?;
    Ok(download("application/octet-stream", &format!("{number}-{line}.proof.json"), proof))
}

/// Download the verifier of proofs
///
/// Returns a short program that needs only Python 3 and no network: `python3 verify_invoice.py PROOF.json PUBLIC_KEY`.
#[utoipa::path(
    get, path = "/v1/verify_invoice.py", tag = "invoices",
    responses((status = 200, description = "The program", body = String, content_type = "text/x-python"))
)]
pub async fn get_verifier() -> Response {
    download("text/x-python; charset=utf-8", "verify_invoice.py", VERIFIER.to_owned())
}

fn download(content_type: &str, file: &str, content: String) -> Response {
    let disposition = format!("attachment; filename=\"{file}\"");
    ([(header::CONTENT_TYPE, content_type.to_owned()), (header::CONTENT_DISPOSITION, disposition)], content)
        .into_response()
}

fn problem_of(unproven: Unproven, tenant: Tenant) -> Problem {
    match unproven {
        Unproven::NotSigned(day) => {
            let remedy =
                if tenant.0.is_none() { "run `clicktally billing prove`" } else { "ask the seller to sign it" };
            Problem::new(ProblemKind::NotProven, format!("day {day} is not signed yet: {remedy}"))
        }
        Unproven::NothingBilled => {
            Problem::new(ProblemKind::NotProven, "the line bills no click, so there is nothing to prove")
        }
        Unproven::Unavailable(cause) => {
            tracing::warn!(%cause, "the proof of an invoice line cannot be made");
            // The cause may name hosts and files.
            let cause =
                if tenant.0.is_none() { cause.to_string() } else { "try again later, or ask the seller".to_owned() };
            Problem::new(ProblemKind::HistoryUnavailable, format!("the proof cannot be made: {cause}"))
        }
    }
}
