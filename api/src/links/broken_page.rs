//! What a person sees instead of a problem in JSON.

use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{Html, IntoResponse, Response};

use crate::problem::Problem;

const PAGE: &str = r#"<!doctype html>
<html lang="en"><meta charset="utf-8"><meta name="viewport" content="width=device-width, initial-scale=1">
<meta name="color-scheme" content="light dark"><meta name="robots" content="noindex"><title>This link does not work</title>
<main style="font: 1.1rem/1.5 system-ui, sans-serif; max-width: 34rem; margin: 15vh auto; padding: 0 1.5rem">
<h1>This link does not work</h1>
<p>The ad has ended, or its link was changed or cut short. Go back, or visit the advertiser's site directly.</p>
<p><small>For the owner of the ad: DETAIL.</small></p>
</main></html>
"#;

pub(super) fn refusal(problem: Problem, headers: &HeaderMap) -> Response {
    let no_store = [(header::CACHE_CONTROL, "no-store")];
    let accepted = headers.get(header::ACCEPT).and_then(|value| value.to_str().ok());
    if !accepted.is_some_and(|types| types.contains("text/html")) {
        return (no_store, problem).into_response();
    }
    let status = StatusCode::from_u16(problem.status).unwrap_or(StatusCode::BAD_REQUEST);
    let detail = problem.detail.replace('&', "&amp;").replace('<', "&lt;");
    (status, no_store, Html(PAGE.replace("DETAIL", &detail))).into_response()
}
