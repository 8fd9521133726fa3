//! Errors as RFC 9457 problems. A `type` is part of the public contract: clients match on it, so it is never renamed.

use axum::Json;
use axum::http::{HeaderName, HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
pub use clicktally_capture::problem_kind::ProblemKind;
use clicktally_proto::next_move::NextMove;
use clicktally_raft_store::group::ProposeError;
use serde::Serialize;
use utoipa::ToSchema;

use crate::text_forms::money_body::MoneyBody;

/// The content codings of bodies that are decoded.
const ENCODING_ACCEPTED: &str = "gzip, zstd";

/// The media type of every error.
pub const PROBLEM_TYPE: &str = "application/problem+json";

/// What a client is told to wait before it tries again, in seconds.
pub const RETRY_AFTER_S: u64 = 1;

/// A longer detail repeats an input that is far too long.
const DETAIL_BYTES_MAX: usize = 2_000;

/// The body of every error, `application/problem+json`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, ToSchema)]
pub struct Problem {
    /// A stable URI reference naming the kind of problem.
    pub r#type: String,
    pub title: String,
    pub status: u16,
    /// What is wrong with this request in particular, and what to do.
    pub detail: String,
    /// One entry for each item of a batch that was refused, or one for the field of a single change.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub errors: Vec<ItemError>,
    /// With `/problems/budget-short`: the most that a lease can have now.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<MoneyBody>)]
    pub available: Option<Box<MoneyBody>>,
    /// For the headers of the answer.
    #[serde(skip)]
    #[schema(ignore)]
    pub quota: Option<Box<UsedQuota>>,
}

/// A limit of clicks or requests that is used up.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct UsedQuota {
    /// The most in `window_s`.
    pub units_max: u32,
    pub window_s: u32,
    pub retry_after_s: u32,
}

/// Why one item of a batch was refused; the others are not affected.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, ToSchema)]
pub struct ItemError {
    /// Position in the request, from 0.
    pub index: usize,
    /// The field that is wrong; absent if the item as a whole is.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub field: Option<String>,
    pub r#type: String,
    pub detail: String,
}

impl ItemError {
    pub fn new(index: usize, field: Option<&str>, kind: ProblemKind, detail: impl Into<String>) -> ItemError {
        ItemError {
            index,
            field: field.map(str::to_owned),
            r#type: kind.uri().to_owned(),
            detail: bounded(detail.into()),
        }
    }
}

impl Problem {
    pub fn new(kind: ProblemKind, detail: impl Into<String>) -> Problem {
        Problem {
            r#type: kind.uri().to_owned(),
            title: kind.title().to_owned(),
            status: kind.status().as_u16(),
            detail: bounded(detail.into()),
            errors: Vec::new(),
            available: None,
            quota: None,
        }
    }

    pub fn invalid(detail: impl Into<String>) -> Problem {
        Problem::new(ProblemKind::InvalidRequest, detail)
    }

    /// Names the field of the body that is at fault, as `budget` or `address.vat_id`.
    pub(crate) fn at(self, field: &str) -> Problem {
        let field = Some(bounded(field.to_owned()));
        let error = ItemError { index: 0, field, r#type: self.r#type.clone(), detail: self.detail.clone() };
        self.with_errors(vec![error])
    }

    pub fn with_errors(mut self, errors: Vec<ItemError>) -> Problem {
        self.errors = errors;
        self
    }

    pub fn with_quota(mut self, per_s_max: u32, retry_after_s: u32) -> Problem {
        self.quota = Some(Box::new(UsedQuota { units_max: per_s_max, window_s: 1, retry_after_s }));
        self
    }
}

/// Cuts out the middle, because a detail begins with the field and ends with the remedy.
fn bounded(detail: String) -> String {
    if detail.len() <= DETAIL_BYTES_MAX {
        return detail;
    }
    let kept = DETAIL_BYTES_MAX / 5;
    let boundary = |from: usize| (from..detail.len()).find(|at| detail.is_char_boundary(*at)).unwrap_or(detail.len());
    format!("{}…{}", &detail[..boundary(kept)], &detail[boundary(detail.len() - kept)..])
}

impl From<ProposeError> for Problem {
    fn from(error: ProposeError) -> Problem {
        let kind = match error.next_move() {
            NextMove::Retry => ProblemKind::Undecided,
            NextMove::Reject | NextMove::Halt => ProblemKind::NotReady,
        };
        Problem::new(kind, error.to_string())
    }
}

impl UsedQuota {
    /// In the form of draft-ietf-httpapi-ratelimit-headers-10: `q` units in `w` seconds, of which `r` are left until
    /// `t` seconds have passed.
    fn headers(self, unit: &str) -> [(HeaderName, HeaderValue); 3] {
        let UsedQuota { units_max, window_s, retry_after_s } = self;
        let text = |text: String| HeaderValue::from_str(&text).expect("digits and signs are a header");
        [
            (header::RETRY_AFTER, HeaderValue::from(retry_after_s)),
            (HeaderName::from_static("ratelimit-policy"), text(format!("\"{unit}\";q={units_max};w={window_s}"))),
            (HeaderName::from_static("ratelimit"), text(format!("\"{unit}\";r=0;t={retry_after_s}"))),
        ]
    }
}

impl IntoResponse for Problem {
    fn into_response(self) -> Response {
        let status = StatusCode::from_u16(self.status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
        let mut response = (status, Json(&self)).into_response();
        let headers = response.headers_mut();
        headers.insert(header::CONTENT_TYPE, HeaderValue::from_static(PROBLEM_TYPE));
        if status == StatusCode::SERVICE_UNAVAILABLE {
            headers.insert(header::RETRY_AFTER, HeaderValue::from(RETRY_AFTER_S));
        }
        if let Some(quota) = self.quota.as_deref() {
            let unit = if self.r#type == ProblemKind::TooManyRequests.uri() { "requests" } else { "clicks" };
            headers.extend(quota.headers(unit));
        }
        if status == StatusCode::UNSUPPORTED_MEDIA_TYPE {
            headers.insert(header::ACCEPT_ENCODING, HeaderValue::from_static(ENCODING_ACCEPTED));
        }
        if status == StatusCode::UNAUTHORIZED {
            headers.insert(header::WWW_AUTHENTICATE, HeaderValue::from_static("Bearer"));
        }
        // The gate words it again for an advertiser.
        if status.is_server_error() {
            response.extensions_mut().insert(self);
        }
        response
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn every_problem_type_is_written_once_and_says_what_to_expect() {
        let uris: BTreeSet<&str> = ProblemKind::ALL.iter().map(|kind| kind.uri()).collect();
        assert_eq!(uris.len(), ProblemKind::ALL.len(), "no two kinds share a type");
        for &kind in ProblemKind::ALL {
            let name = kind.uri().strip_prefix("/problems/").expect("a relative reference under /problems/");
            assert!(name.bytes().all(|byte| byte.is_ascii_lowercase() || byte == b'-'), "{name}");
            assert!(kind.status().is_client_error() || kind.status().is_server_error(), "{kind:?}");
            assert!(!kind.title().is_empty() && !kind.title().ends_with('.'), "{kind:?}");
            let problem = Problem::new(kind, "detail");
            assert_eq!((problem.r#type.as_str(), problem.status), (kind.uri(), kind.status().as_u16()));
            assert_eq!(problem.into_response().status(), kind.status());
        }
    }

    #[test]
    fn a_detail_repeats_only_the_ends_of_a_long_input() {
        let long = format!("sort '{}' is unknown: use clicks", "€".repeat(100_000));
        for detail in
            [Problem::invalid(&long).detail, ItemError::new(0, None, ProblemKind::InvalidRequest, &long).detail]
        {
            assert!(
                detail.len() < 1_000 && detail.starts_with("sort '€") && detail.ends_with("use clicks"),
                "{detail}"
            );
        }
    }

    /// Clients match on these. A new type needs no entry here before it is released; an entry is never removed.
    const RELEASED: [&str; 42] = [
        "/problems/invalid-request",
        "/problems/no-valid-click",
        "/problems/click-malformed",
        "/problems/click-field-missing",
        "/problems/click-field-invalid",
        "/problems/click-field-too-long",
        "/problems/click-timestamp-out-of-range",
        "/problems/unauthorized",
        "/problems/forbidden",
        "/problems/not-found",
        "/problems/method-not-allowed",
        "/problems/role-absent",
        "/problems/not-primary",
        "/problems/unsupported-encoding",
        "/problems/body-too-slow",
        "/problems/body-too-large",
        "/problems/already-exists",
        "/problems/currency-fixed",
        "/problems/advertiser-fixed",
        "/problems/campaign-archived",
        "/problems/day-final",
        "/problems/revision-moved",
        "/problems/not-shown",
        "/problems/budget-short",
        "/problems/credit-short",
        "/problems/already-spent",
        "/problems/invoice-closed",
        "/problems/invoice-void",
        "/problems/books-refuse",
        "/problems/expired",
        "/problems/not-final",
        "/problems/not-proven",
        "/problems/limit-reached",
        "/problems/too-many-clicks",
        "/problems/too-many-requests",
        "/problems/overloaded",
        "/problems/log-unavailable",
        "/problems/history-unavailable",
        "/problems/database-unavailable",
        "/problems/undecided",
        "/problems/primary-unreachable",
        "/problems/not-ready",
    ];

    #[test]
    fn a_released_problem_type_is_never_renamed() {
        for released in RELEASED {
            assert!(ProblemKind::ALL.iter().any(|kind| kind.uri() == released), "{released} is part of the contract");
        }
    }

    #[test]
    fn no_other_file_of_this_crate_writes_a_problem_type() {
        let mut folders = vec![std::path::PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("src")];
        while let Some(folder) = folders.pop() {
            for entry in std::fs::read_dir(folder).unwrap() {
                let path = entry.unwrap().path();
                if path.is_dir() {
                    folders.push(path);
                } else if !path.ends_with("src/problem.rs") {
                    let text = std::fs::read_to_string(&path).unwrap();
                    assert!(!text.contains("/problems/"), "{} writes a problem type by hand", path.display());
                }
            }
        }
    }

    #[test]
    fn a_problem_that_may_pass_says_when_to_try_again() {
        let response = Problem::new(ProblemKind::LogUnavailable, "no broker").into_response();
        assert_eq!(response.status(), StatusCode::SERVICE_UNAVAILABLE);
        assert_eq!(response.headers()[header::RETRY_AFTER], "1");
        assert_eq!(response.headers()[header::CONTENT_TYPE], "application/problem+json");
    }
}
