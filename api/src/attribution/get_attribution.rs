//! `GET /v1/attribution`: conversions, value and cost of an advertiser's campaigns or ads.

use std::sync::Arc;
use std::time::Duration;

use axum::Json;
use axum::extract::State;
use axum::http::{HeaderMap, header};
use axum::response::{AppendHeaders, IntoResponse, Response};
use clicktally_database::DatabaseError;
use clicktally_database::reports::read::attribution::attribution_page;

use super::answer::AttributionReport;
use super::question::{ROWS_MAX, advertiser_of, cursor_of, question_of};
use super::table;
use crate::access::principal::Tenant;
use crate::problem::{Problem, ProblemKind};
use crate::queries::history_error::{HistoryError, configured, unavailable, with_files, within};
use crate::reports::table_forms::TableForm;
use crate::request::page::cut_page;
use crate::request::query::QueryParameters;
use crate::state::ApiState;
use crate::text_forms::query_parameters::refuse_unknown;

const ROWS_DEFAULT: u32 = 1_000;
/// A question may read years.
pub(super) const DEADLINE: Duration = Duration::from_secs(30);

/// Get attributed conversions
///
/// Returns conversions, their value, cost per conversion and return on spend for each campaign or ad of an advertiser.
/// The nightly run computes them. The response is JSON, or a table if `format` or `Accept` asks for CSV or Parquet.
#[utoipa::path(
    get, path = "/v1/attribution", tag = "attribution",
    params(
        ("advertiser_id" = Option<String>, Query, description = "required, except for the role advertiser"),
        ("from" = String, Query, description = "the first day of conversions, such as 2026-12-01, in UTC"),
        ("to" = String, Query, description = "a day; exclusive"),
        ("goal" = Option<String>, Query, description = "only the conversions with this goal; without it, all"),
        ("model" = Option<String>, Query, description = "first, last (default), linear, time_decay, markov, or all for the rows of each"),
        ("dimensions" = Option<String>, Query, description = "campaign (default), or campaign,ad"),
        ("limit" = Option<u32>, Query, description = "1 to 10,000 rows, default 1,000; for a table 10,000"),
        ("cursor" = Option<String>, Query, description = "next_cursor of the previous page, or empty for the first. A table is paged only with this parameter, and then has the header Next-Cursor while rows follow"),
        ("format" = Option<String>, Query, description = "json, csv or parquet; overrides Accept"),
    ),
    responses(
        (status = 200, content((AttributionReport = "application/json"), (String = "text/csv"), (String = "application/vnd.apache.parquet"))),
        (status = 404, description = "The caller is another advertiser", body = Problem),
        (status = 409, description = "There are too many rows for a table", body = Problem),
        (status = 410, description = "The cost of these days is no longer kept", body = Problem),
        (status = 503, description = "PostgreSQL did not answer", body = Problem),
    )
)]
pub async fn get_attribution(
    State(state): State<Arc<ApiState>>,
    tenant: Tenant,
    headers: HeaderMap,
    QueryParameters(parameters): QueryParameters,
) -> Result<Response, Problem> {
    let known = ["advertiser_id", "from", "to", "goal", "model", "dimensions", "limit", "cursor", "format"];
    refuse_unknown(&parameters, &known).map_err(|error| Problem::invalid(error.to_string()))?;
    let form = TableForm::asked(&parameters, &headers)?;
    let advertiser = advertiser_of(&state, tenant, parameters.get("advertiser_id"))?;
    let rows_default = if form.is_some() { ROWS_MAX } else { ROWS_DEFAULT };
    let mut question = question_of(&parameters, advertiser.id, rows_default).map_err(Problem::invalid)?;
    let rows_max = question.rows_max as usize;
    // One more shows whether there is a next page.
    question.rows_max += 1;

    let database = configured(state.postgres.as_ref()).map_err(unavailable)?;
    let (deadline, asked) = (DEADLINE.max(state.query_deadline), &question);
    let read = |reports| async move { within(deadline, attribution_page(&reports, asked)).await };
    let page = with_files(&state.heavy_reads, database, true, read).await?;
    let mut page = page.map_err(|error| match error {
        HistoryError::Database(DatabaseError::Expired { .. }) => {
            Problem::new(ProblemKind::Expired, format!("{error}: ask for a later range"))
        }
        _ => unavailable(error),
    })?;
    let next = cut_page(&mut page.rows, rows_max, |last| cursor_of(&last.key));
    let report = AttributionReport::of(advertiser.written(), &question, page, next.clone(), state.clock.now_ms());
    let Some(form) = form else { return Ok(Json(report).into_response()) };
    // A download must not be cut in silence.
    if next.is_some() && !parameters.contains_key("cursor") {
        let remedy = "ask for one model, or by campaign; or send an empty cursor to get it page by page";
        let detail = format!("the table would have more than {rows_max} rows: {remedy}");
        return Err(Problem::new(ProblemKind::LimitReached, detail));
    }
    let file = table::write(form, &question, report);
    let file = file.map_err(|error| Problem::new(ProblemKind::NotReady, error.to_string()))?;
    let headers = [(header::CONTENT_TYPE, form.content_type()), (header::CONTENT_DISPOSITION, form.attachment())];
    Ok((headers, AppendHeaders(next.map(|next| ("next-cursor", next))), file).into_response())
}
