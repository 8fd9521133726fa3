//! The routes of a secondary region: it answers some, forwards some to the primary, and refuses the other writes.
//!
//! A forwarded answer is passed on unchanged. Its `valid_for_ms` counts from when the caller sent its request, so the
//! way between the regions never extends it.

use std::sync::Arc;
use std::time::Duration;

use axum::body::{Body, Bytes};
use axum::extract::{FromRequest, Request, State};
use axum::http::{HeaderMap, HeaderValue, Method, StatusCode, header};
use axum::middleware::{self, Next};
use axum::response::{IntoResponse, Response};
use axum::routing::MethodRouter;
use tokio::time::Instant;

use crate::problem::{PROBLEM_TYPE, Problem, ProblemKind};
use crate::request::body_bytes::BodyBytes;
use crate::routes::Route;
use crate::state::ApiState;
use crate::state::region_link::Primary;

const QUESTION_DEADLINE: Duration = Duration::from_secs(1);
/// Longer than the primary waits for its own log.
const WRITE_DEADLINE: Duration = Duration::from_secs(7);
/// Marks a forwarded request, so that a wrong `primary_url` makes no loop.
const FORWARDED: &str = "x-clicktally-forwarded";
/// The primary authenticates the caller itself, and scopes its idempotency keys.
const REQUEST_HEADERS: [&str; 6] = ["accept", "authorization", "content-type", "idempotency-key", "origin", "sec-gpc"];
const ANSWER_HEADERS: [&str; 6] =
    ["cache-control", "content-type", "retry-after", "www-authenticate", "ratelimit", "ratelimit-policy"];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Handling {
    Here,
    /// Forwarded. Without an answer the local handler runs, and pauses every campaign.
    Question,
    /// Forwarded. Without an answer the caller must retry.
    Write,
    Refused,
}

/// A new write is refused until it is listed here, because it would never reach the primary.
fn handling_of(route: &Route) -> Handling {
    match route.path {
        "/v1/budget/check" | "/v1/dsp/signals" => Handling::Question,
        "/v1/budget/leases" | "/v1/budget/leases/{lease_id}/settle" | "/v1/conversions" | "/v1/postback" => {
            Handling::Write
        }
        "/v1/impressions" => Handling::Write,
        "/v1/clicks" | "/v1/click" | "/v1/session" | "/v1/privacy/exports" => Handling::Here,
        path if route.method == Method::GET || path.starts_with("/v1/cluster/") => Handling::Here,
        _ => Handling::Refused,
    }
}

/// Outside a secondary, the handler stays as it is.
pub(super) fn in_region(
    handler: MethodRouter<Arc<ApiState>>,
    route: &Route,
    state: &ApiState,
) -> MethodRouter<Arc<ApiState>> {
    match (&state.region_link.primary, handling_of(route)) {
        (None, _) | (_, Handling::Here) => handler,
        (Some(primary), handling) => {
            handler.route_layer(middleware::from_fn_with_state((Arc::clone(primary), handling), forward))
        }
    }
}

async fn forward(
    State((primary, handling)): State<(Arc<dyn Primary>, Handling)>,
    request: Request,
    next: Next,
) -> Result<Response, Problem> {
    if handling == Handling::Refused || request.headers().contains_key(FORWARDED) {
        let detail = "this is a secondary region: send the request to the primary";
        return Err(Problem::new(ProblemKind::NotPrimary, detail));
    }
    let (mut parts, body) = request.into_parts();
    let BodyBytes(body) = BodyBytes::from_request(Request::from_parts(parts.clone(), body), &()).await?;
    let mut headers = only(&parts.headers, &REQUEST_HEADERS);
    headers.insert(FORWARDED, HeaderValue::from_static("1"));
    let is_write = handling == Handling::Write;
    let (sent, deadline) = (Instant::now(), if is_write { WRITE_DEADLINE } else { QUESTION_DEADLINE });
    let path = parts.uri.path_and_query().map_or(parts.uri.path(), |whole| whole.as_str());
    let answer = primary.post(path, headers, body.clone(), deadline).await;
    match answer.and_then(of_primary) {
        Ok(answer) if is_write => Ok(answer),
        Err(reason) if is_write => {
            let detail = format!("{reason}; the request may have taken effect, so repeat it unchanged");
            Err(Problem::new(ProblemKind::PrimaryUnreachable, detail))
        }
        // A process that was frozen must not hand out an answer from before.
        Ok(answer) if !answer.status().is_server_error() && sent.elapsed() <= deadline => Ok(answer),
        _ => {
            parts.headers.remove(header::CONTENT_ENCODING);
            Ok(next.run(Request::from_parts(parts, Body::from(body))).await)
        }
    }
}

/// Refuses the answer of a proxy, or of a node that cannot decide.
fn of_primary(answer: Response<Bytes>) -> Result<Response, String> {
    let (status, headers) = (answer.status(), only(answer.headers(), &ANSWER_HEADERS));
    let is_problem = headers.get(header::CONTENT_TYPE).is_some_and(|kind| kind == PROBLEM_TYPE);
    if status.is_success() || (is_problem && status != StatusCode::MISDIRECTED_REQUEST) {
        return Ok((status, headers, Body::from(answer.into_body())).into_response());
    }
    Err(format!("[region] primary_url answers {status}"))
}

fn only(headers: &HeaderMap, names: &[&str]) -> HeaderMap {
    let wanted = headers.iter().filter(|(name, _)| names.contains(&name.as_str()));
    wanted.map(|(name, value)| (name.clone(), value.clone())).collect()
}

#[cfg(test)]
mod tests {
    use futures::future::BoxFuture;
    use tower::ServiceExt;

    use super::super::router;
    use super::super::tests::state_of;
    use super::*;
    use crate::state::Roles;
    use crate::state::region_link::RegionLink;
    use crate::state::region_link::fit::RegionFit;

    const CHECK: &str = r#"{"campaign_id": "summer"}"#;

    /// Answers with this status and type after so many seconds, and repeats what it was asked. Status 0: it is cut off.
    struct Echo(u16, &'static str, u64);

    impl Primary for Echo {
        fn post<'a>(
            &'a self,
            path: &'a str,
            headers: HeaderMap,
            body: Bytes,
            _: Duration,
        ) -> BoxFuture<'a, Result<Response<Bytes>, String>> {
            Box::pin(async move {
                tokio::time::sleep(Duration::from_secs(self.2)).await;
                let echo = Bytes::from(format!("{path} {:?} {body:?}", headers[header::AUTHORIZATION]));
                let answer = Response::builder().status(self.0).header(header::CONTENT_TYPE, self.1);
                answer.body(echo).map_err(|_| "no answer".to_owned())
            })
        }
    }

    fn secondary(primary: Echo) -> RegionLink {
        RegionLink { primary: Some(Arc::new(primary)), ..RegionLink::default() }
    }

    async fn ask(link: RegionLink, method: &str, path: &str, body: &'static str) -> (u16, String) {
        let roles = Roles { capture: true, serve: true };
        let node = router(ApiState { region_link: Arc::new(link), ..state_of(roles, Default::default()) });
        let request = Request::builder().method(method).uri(path).header(header::AUTHORIZATION, "Bearer mine");
        let (head, body) = node.oneshot(request.body(Body::from(body)).unwrap()).await.unwrap().into_parts();
        let body = axum::body::to_bytes(body, usize::MAX).await.unwrap();
        (head.status.as_u16(), String::from_utf8_lossy(&body).into_owned())
    }

    #[tokio::test(start_paused = true)]
    async fn a_check_gets_the_answer_of_the_primary_or_pause() {
        for (primary, status, told) in [
            (Echo(200, "application/json", 0), 200, r#"/v1/budget/check "Bearer mine" b"{\"campaign_id\""#),
            (Echo(403, PROBLEM_TYPE, 0), 403, "Bearer mine"),
            (Echo(200, "application/json", 2), 200, "primary_unreachable"),
            (Echo(503, PROBLEM_TYPE, 0), 200, "primary_unreachable"),
            (Echo(421, PROBLEM_TYPE, 0), 200, "primary_unreachable"),
            (Echo(404, "text/html", 0), 200, "primary_unreachable"),
            (Echo(0, "", 0), 200, r#""decision":"pause""#),
        ] {
            let answer = ask(secondary(primary), "POST", "/v1/budget/check", CHECK).await;
            assert!(answer.0 == status && answer.1.contains(told), "{answer:?}");
        }
    }

    #[tokio::test]
    async fn no_write_but_a_click_stays_in_a_secondary() {
        for (primary, path, status, told) in [
            (201, "/v1/budget/leases", 201, "Bearer mine"),
            (409, "/v1/budget/leases/7/settle", 409, "/leases/7/settle"),
            (0, "/v1/budget/leases", 503, ProblemKind::PrimaryUnreachable.uri()),
            (0, "/v1/conversions", 503, ProblemKind::PrimaryUnreachable.uri()),
            (200, "/v1/postback?t=token", 200, "/v1/postback?t=token"),
            (200, "/v1/click", 400, "KEY.CONTENT.SIGNATURE"),
            (200, "/v1/campaigns", 421, ProblemKind::NotPrimary.uri()),
            (200, "/v1/verdicts", 421, ProblemKind::NotPrimary.uri()),
            (200, "/v1/privacy/erasures", 421, ProblemKind::NotPrimary.uri()),
            (200, "/v1/clicks", 400, ProblemKind::NoValidClick.uri()),
        ] {
            let answer = ask(secondary(Echo(primary, PROBLEM_TYPE, 0)), "POST", path, "{}").await;
            assert!(answer.0 == status && answer.1.contains(told), "{path}: {answer:?}");
        }
        assert_eq!(ask(secondary(Echo(200, PROBLEM_TYPE, 0)), "PATCH", "/v1/campaigns/7", "{}").await.0, 421);
    }

    #[tokio::test]
    async fn a_secondary_is_healthy_through_a_cut_once_it_has_a_copy_that_fits() {
        let fitting = RegionFit { number: 1, secondaries: vec![String::new()], ..RegionFit::default() };
        let other = RegionFit { groups: 2, ..fitting.clone() };
        for (primary, told) in [(None, "has not copied"), (Some(other), "groups"), (Some(fitting), r#""ready""#)] {
            let link = secondary(Echo(0, "", 0));
            link.copy.lock().primary = primary;
            let answer = ask(link, "GET", "/readyz?scope=region", "").await;
            assert!(answer.1.contains(told), "{answer:?}");
        }
    }
}
