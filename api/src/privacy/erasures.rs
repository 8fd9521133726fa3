//! `/v1/privacy/erasures` and `/v1/privacy/opt_outs`. Subjects are in bodies only, because paths are recorded.

use std::sync::Arc;

use axum::Json;
use axum::extract::State;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use clicktally_capture::json_scalar::Scalar;
use clicktally_database::privacy;
use clicktally_ports::{ErasureCount, IntakeError};
use clicktally_privacy::Subject;
use clicktally_privacy::request::{Request, RequestKind};
use clicktally_proto::text::time::format_time;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use utoipa::ToSchema;

use crate::problem::{Problem, ProblemKind};
use crate::queries::history_error::{configured, unavailable, within};
use crate::request::body_bytes::BodyBytes;
use crate::request::page::{Limit, cut_page, read_cursor};
use crate::request::path_text::PathText;
use crate::request::query::QueryParameters;
use crate::state::ApiState;
use crate::text_forms::query_parameters::refuse_unknown;

/// Names at least one subject.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct PrivacySubjects {
    #[schema(value_type = Option<Scalar>)]
    user_id: Option<Box<RawValue>>,
    /// Also as `ip`.
    #[serde(alias = "ip")]
    ip_address: Option<String>,
    #[serde(default)]
    #[schema(value_type = Vec<Scalar>)]
    user_ids: Vec<Box<RawValue>>,
    #[serde(default)]
    ip_addresses: Vec<String>,
    /// Limits the user ids to this source. Without it, they match in every source.
    source: Option<String>,
    /// Counts the stored records of the subjects, and changes nothing.
    #[serde(default)]
    dry_run: bool,
    /// Accepts a subject that matches a large share of all clicks.
    #[serde(default)]
    force: bool,
}

#[derive(Debug, Serialize, ToSchema)]
pub struct PrivacyRequest {
    pub id: String,
    /// `erasure` or `opt_out`.
    pub kind: String,
    /// An erasure is `hidden`, then `erased`. An opt-out is `in_force`.
    pub state: String,
    /// How many different subjects it names.
    pub subjects: u64,
    /// Their clicks, conversions, verdicts and malformed records, with duplicates. Null until the archive is searched.
    pub matched_records: Option<u64>,
    /// How many subjects matched no record. Null until then, too.
    pub unmatched_subjects: Option<u64>,
    /// Their positions among the different subjects, from 1: first the user ids, then the addresses. A list of requests
    /// has the first 100 of each.
    pub unmatched: Option<Vec<u32>>,
    pub requested_at: String,
    pub erased_at: Option<String>,
    /// The day, in UTC, on which Kafka, old versions of the archive and set-aside files no longer hold a copy; an
    /// estimate while `hidden`. Null if Kafka's retention has no limit or cannot be read.
    pub last_copy_gone_on: Option<String>,
    /// A signed note without personal data.
    pub receipt: Option<String>,
    /// The public key that verifies the receipt.
    pub receipt_key: Option<String>,
}

impl From<Request> for PrivacyRequest {
    fn from(request: Request) -> PrivacyRequest {
        PrivacyRequest {
            kind: request.kind.as_str().to_owned(),
            state: request.state().to_owned(),
            subjects: request.subjects,
            requested_at: format_time(request.requested_at_ms),
            erased_at: request.erased_at_ms.map(format_time),
            last_copy_gone_on: request.last_copy_gone_on(),
            matched_records: request.matched.as_ref().map(|matched| matched.records),
            unmatched_subjects: request.matched.as_ref().map(|matched| matched.unmatched_subjects),
            unmatched: request.matched.map(|matched| matched.unmatched),
            id: request.id,
            receipt: request.receipt,
            receipt_key: request.receipt_key,
        }
    }
}

#[derive(Debug, Serialize, ToSchema)]
pub struct Erasures {
    /// The newest first.
    pub items: Vec<PrivacyRequest>,
    /// The `cursor` of the next page; null on the last one.
    pub next_cursor: Option<String>,
    /// The same as `next_cursor`.
    pub next: Option<String>,
}

/// Erase people
///
/// Hides the personal fields of their clicks within seconds, and then removes them from the archive. Counts and bills
/// stay. Their later clicks are stored without personal fields. It cannot be undone.
#[utoipa::path(
    post, path = "/v1/privacy/erasures", tag = "privacy", request_body = PrivacySubjects,
    responses((status = 202, body = PrivacyRequest), (status = 200, body = ErasureCount, description = "A dry run"))
)]
pub async fn post_erasure(State(state): State<Arc<ApiState>>, body: BodyBytes) -> Result<Response, Problem> {
    submit(&state, RequestKind::Erasure, &body).await
}

/// Opt people out
///
/// Their later clicks are counted and billed, and stored without personal fields. Stored clicks stay as they are.
#[utoipa::path(
    post, path = "/v1/privacy/opt_outs", tag = "privacy", request_body = PrivacySubjects,
    responses((status = 202, body = PrivacyRequest), (status = 200, body = ErasureCount, description = "A dry run"))
)]
pub async fn post_opt_out(State(state): State<Arc<ApiState>>, body: BodyBytes) -> Result<Response, Problem> {
    submit(&state, RequestKind::OptOut, &body).await
}

async fn submit(state: &ApiState, kind: RequestKind, body: &BodyBytes) -> Result<Response, Problem> {
    // The parser's own message may repeat a subject.
    let wrong = |error: serde_json::Error| {
        Problem::invalid(format!(
            "the body is not valid at line {}, column {}: send a JSON object with user_id, ip_address, or the lists \
             user_ids and ip_addresses; source is an optional string, and dry_run and force are booleans",
            error.line(),
            error.column()
        ))
    };
    let body: PrivacySubjects = serde_json::from_slice(&body.0).map_err(wrong)?;
    let users = body.user_id.into_iter().chain(body.user_ids).map(|id| Subject::user_in_json(&id));
    let addresses = body.ip_address.into_iter().chain(body.ip_addresses).map(|address| Subject::address(&address));
    let numbered = |(subject, number): (Result<Subject, String>, u64)| {
        subject.map_err(|reason| Problem::invalid(format!("subject {number}: {reason}")))
    };
    let mut subjects = users.chain(addresses).zip(1..).map(numbered).collect::<Result<Vec<Subject>, Problem>>()?;
    Subject::limit(&mut subjects, body.source.as_deref()).map_err(Problem::invalid)?;
    let problem = |error: IntakeError| match error {
        IntakeError::Refused(detail) => Problem::invalid(detail),
        IntakeError::Unavailable(cause) => Problem::new(ProblemKind::HistoryUnavailable, cause.to_string()),
    };
    if body.dry_run {
        return Ok(Json(state.privacy.count(&subjects).await.map_err(problem)?).into_response());
    }
    let request = state.privacy.submit(kind, &subjects, body.force).await.map_err(problem)?;
    let location =
        (kind == RequestKind::Erasure).then(|| [(header::LOCATION, format!("/v1/privacy/erasures/{}", request.id))]);
    Ok((StatusCode::ACCEPTED, location, Json(PrivacyRequest::from(request))).into_response())
}

/// Show an erasure
///
/// Returns its state, what it matched, the day on which the last copy is gone, and its receipt once it is `erased`.
#[utoipa::path(
    get, path = "/v1/privacy/erasures/{id}", tag = "privacy", params(("id" = String, Path)),
    responses((status = 200, body = PrivacyRequest), (status = 404, body = Problem), (status = 503, body = Problem))
)]
pub async fn get_erasure(
    State(state): State<Arc<ApiState>>,
    PathText(id): PathText,
) -> Result<Json<PrivacyRequest>, Problem> {
    let database = configured(state.postgres.as_ref()).map_err(unavailable)?;
    let found = within(state.query_deadline, privacy::find_request(database, &id)).await.map_err(unavailable)?;
    let absent = || Problem::new(ProblemKind::NotFound, "there is no such erasure: use the id that its POST answered");
    found.filter(|request| request.kind == RequestKind::Erasure).map(|request| Json(request.into())).ok_or_else(absent)
}

/// List erasures
///
/// Returns them with their states, newest first.
#[utoipa::path(
    get, path = "/v1/privacy/erasures", tag = "privacy",
    params(
        ("limit" = Option<u32>, Query, description = "1 to 1,000, default 100"),
        ("cursor" = Option<String>, Query, description = "next_cursor of the previous page"),
    ),
    responses((status = 200, body = Erasures), (status = 503, body = Problem))
)]
pub async fn list_erasures(
    State(state): State<Arc<ApiState>>,
    QueryParameters(parameters): QueryParameters,
) -> Result<Json<Erasures>, Problem> {
    refuse_unknown(&parameters, &["limit", "cursor"])?;
    let limit = Limit::STANDARD.of(&parameters)?;
    let cursor = read_cursor(&parameters, |id| Some(id.to_owned()))?;
    let database = configured(state.postgres.as_ref()).map_err(unavailable)?;
    let page = privacy::list_erasures(database, cursor.as_deref(), limit + 1);
    let mut page = within(state.query_deadline, page).await.map_err(unavailable)?;
    let next = cut_page(&mut page, limit as usize, |last| last.id.clone());
    Ok(Json(Erasures { items: page.into_iter().map(PrivacyRequest::from).collect(), next_cursor: next.clone(), next }))
}
