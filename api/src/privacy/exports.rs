//! `POST /v1/privacy/exports`: all that is stored about a person, as JSON or CSV.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use axum::Json;
use axum::extract::State;
use axum::http::{HeaderMap, header};
use axum::response::{IntoResponse, Response};
use clicktally_capture::json_scalar::Scalar;
use clicktally_forms::typed_table::Cells::{self, Text};
use clicktally_forms::typed_table::to_csv;
use clicktally_ports::privacy::{Export, ExportedClick, ExportedConversion, Purpose, Unexported};
use clicktally_privacy::Subject;
use serde::Deserialize;
use serde_json::value::RawValue;
use utoipa::ToSchema;

use crate::problem::{Problem, ProblemKind};
use crate::request::body_bytes::BodyBytes;
use crate::request::query::QueryParameters;
use crate::state::ApiState;
use crate::text_forms::query_parameters::refuse_unknown;

/// It includes the wait for other callers' exports.
const DEADLINE: Duration = Duration::from_secs(120);

/// Exactly one of `user_id` and `ip_address`.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ExportRequest {
    #[schema(value_type = Option<Scalar>)]
    user_id: Option<Box<RawValue>>,
    /// Also as `ip`.
    #[serde(alias = "ip")]
    ip_address: Option<String>,
    /// Limits the user id to this source. Without it, the id matches in every source.
    source: Option<String>,
}

/// Export all that is stored about a person
///
/// Returns every stored click of a user id or an address, the verdicts on them, its conversions, and the purpose and retention of each
/// field. It searches the whole archive, so it may take a minute. An address may be shared by several people.
#[utoipa::path(
    post, path = "/v1/privacy/exports", tag = "privacy", request_body = ExportRequest,
    params(("format" = Option<String>, Query, description = "json or csv; without it, the Accept header decides")),
    responses(
        (status = 200, content((Export = "application/json"), (String = "text/csv"))),
        (status = 409, description = "The subject has more than 100,000 clicks", body = Problem),
        (status = 503, description = "PostgreSQL, the archive or the log cannot be read, or not in time", body = Problem),
    )
)]
pub async fn export_personal_data(
    State(state): State<Arc<ApiState>>,
    headers: HeaderMap,
    QueryParameters(parameters): QueryParameters,
    body: BodyBytes,
) -> Result<Response, Problem> {
    refuse_unknown(&parameters, &["format"]).map_err(|error| Problem::invalid(error.to_string()))?;
    let accept = headers.get(header::ACCEPT).and_then(|accept| accept.to_str().ok()).unwrap_or_default();
    let is_csv = match parameters.get("format").map(String::as_str) {
        None => accept.contains("text/csv"),
        Some("csv") => true,
        Some("json") => false,
        Some(_) => return Err(Problem::invalid("format must be json or csv".to_owned())),
    };
    // The parser's own error may quote the subject.
    let form = "the body must be a JSON object with either user_id or ip_address, and an optional source";
    let request: ExportRequest = serde_json::from_slice(&body.0).map_err(|_| Problem::invalid(form.to_owned()))?;
    let user = request.user_id.as_deref().map(Subject::user_in_json).transpose().map_err(Problem::invalid)?;
    let subject =
        Subject::of(user, request.ip_address.as_deref(), request.source.as_deref()).map_err(Problem::invalid)?;
    let late = format!("the search took longer than {} s: run `clicktally privacy export`", DEADLINE.as_secs());
    let export = tokio::time::timeout(DEADLINE, state.privacy_export.export(&subject)).await;
    let export = export.unwrap_or(Err(Unexported::Unavailable(late.into()))).map_err(|error| match error {
        Unexported::TooLarge(detail) => Problem::new(ProblemKind::LimitReached, detail),
        Unexported::Unavailable(cause) => {
            Problem::new(ProblemKind::HistoryUnavailable, format!("the clicks cannot be read: {cause}"))
        }
    })?;
    let uncached = [(header::CACHE_CONTROL, "no-store")];
    if !is_csv {
        return Ok((uncached, Json(export)).into_response());
    }
    let table = export_csv(export).map_err(|error| Problem::new(ProblemKind::NotReady, error.to_string()))?;
    let attachment = (header::CONTENT_DISPOSITION, "attachment; filename=\"export.csv\"");
    Ok((uncached, [(header::CONTENT_TYPE, "text/csv; charset=utf-8"), attachment], table).into_response())
}

/// A click, a conversion, a malformed record or a purpose. The columns of the other kinds are empty.
struct Row {
    kind: &'static str,
    click: ExportedClick,
    content: Option<String>,
    purpose: Option<Purpose>,
}

const COLUMNS: [(&str, Cells<Row>); 24] = [
    ("record", Text(|row| Some(row.kind.to_owned()))),
    ("click_id", Text(|row| Some(row.click.click_id.clone()))),
    ("event_id", Text(|row| Some(row.click.event_id.clone()))),
    ("timestamp", Text(|row| Some(row.click.timestamp.clone()))),
    ("received_at", Text(|row| Some(row.click.received_at.clone()))),
    ("source", Text(|row| Some(row.click.source.clone()))),
    ("campaign_id", Text(|row| Some(row.click.campaign_id.clone()))),
    ("ad_id", Text(|row| Some(row.click.ad_id.clone()))),
    ("user_id", Text(|row| Some(row.click.user_id.clone()))),
    ("ip_address", Text(|row| Some(row.click.ip_address.clone()))),
    ("user_agent", Text(|row| Some(row.click.user_agent.clone()))),
    ("device_type", Text(|row| Some(row.click.device_type.clone()))),
    ("country", Text(|row| Some(row.click.country.clone()))),
    ("region", Text(|row| Some(row.click.region.clone()))),
    ("ad_format", Text(|row| Some(row.click.ad_format.clone()))),
    ("cost_per_click_micros", Text(|row| Some(row.click.cost_per_click_micros.clone()))),
    ("impression_token", Text(|row| Some(row.click.impression_token.clone()))),
    ("attributes", Text(|row| Some(row.click.attributes.clone()))),
    ("invalid_at_capture", Text(|row| (row.kind == "click").then(|| row.click.invalid_at_capture.to_string()))),
    ("verdicts", Text(|row| serde_json::to_string(&row.click.verdicts).ok().filter(|list| list != "[]"))),
    ("content", Text(|row| row.content.clone())),
    ("fields", Text(|row| Some(row.purpose.as_ref()?.fields.to_owned()))),
    ("purpose", Text(|row| Some(row.purpose.as_ref()?.purpose.to_owned()))),
    ("retention_days", Text(|row| Some(row.purpose.as_ref()?.retention_days.map_or("no limit".into(), days)))),
];

fn days(days: u32) -> String {
    days.to_string()
}

/// One table. Its first column names the kind of each row.
///
/// # Errors
/// Only if memory is short.
pub fn export_csv(export: Export) -> io::Result<Vec<u8>> {
    let row = |kind, click| Row { kind, click, content: None, purpose: None };
    let mut rows: Vec<Row> = export.clicks.into_iter().map(|click| row("click", click)).collect();
    for ExportedConversion { event_id, timestamp, received_at, advertiser_id, user_id, click_id, value, goal } in
        export.conversions
    {
        let click = ExportedClick { event_id, timestamp, received_at, user_id, click_id, ..ExportedClick::default() };
        let content = serde_json::json!({ "advertiser_id": advertiser_id, "value": value, "goal": goal }).to_string();
        rows.push(Row { content: Some(content), ..row("conversion", click) });
    }
    for record in export.malformed_records {
        let click = ExportedClick { received_at: record.received_at, ..ExportedClick::default() };
        rows.push(Row { content: record.content, ..row("malformed_record", click) });
    }
    for purpose in export.purposes {
        rows.push(Row { purpose: Some(purpose), ..row("purpose", ExportedClick::default()) });
    }
    to_csv(&COLUMNS, &rows)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_table_has_every_field_of_a_click_and_no_formula() {
        let click = ExportedClick { user_agent: "=1+1".to_owned(), ..ExportedClick::default() };
        for field in serde_json::to_value(&click).unwrap().as_object().unwrap().keys() {
            assert!(COLUMNS.iter().any(|(name, _)| name == field), "{field} has no column");
        }
        let export = Export {
            subject_field: "user_id",
            subject: String::new(),
            source: None,
            exported_at: String::new(),
            erased: false,
            opted_out: false,
            purposes: vec![Purpose { fields: "user_id", purpose: "fraud", retention_days: None }],
            clicks: vec![click],
            conversions: Vec::new(),
            malformed_records: Vec::new(),
        };
        let table = String::from_utf8(export_csv(export).unwrap()).unwrap();
        assert!(table.contains(",'=1+1,") && table.ends_with(",user_id,fraud,no limit\n"), "{table}");
    }
}
