//! The ETags of this interface, which are quoted revisions: with an answer, and in `If-Match`.

use axum::Json;
use axum::http::{HeaderMap, HeaderName, StatusCode, header};
use clicktally_database::catalog::Precondition;

use crate::problem::Problem;

/// An answer with its ETag.
pub(super) type Tagged<T> = (StatusCode, [(HeaderName, String); 1], Json<T>);

pub(super) fn tagged<T>(status: StatusCode, revision: u64, body: T) -> Tagged<T> {
    (status, [(header::ETAG, format!("\"{revision}\""))], Json(body))
}

/// The precondition of an edit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum IfMatch {
    Absent,
    /// `*`: there is something, at any revision.
    Exists,
    Revision(u64),
}

impl IfMatch {
    pub(super) fn of(headers: &HeaderMap) -> Result<IfMatch, Problem> {
        let mut values = headers.get_all(header::IF_MATCH).into_iter();
        let (Some(value), None) = (values.next(), values.next()) else {
            return if headers.contains_key(header::IF_MATCH) {
                Err(Problem::invalid("If-Match is given twice: give it once"))
            } else {
                Ok(IfMatch::Absent)
            };
        };
        let text = value.to_str().unwrap_or("").trim();
        if text == "*" {
            return Ok(IfMatch::Exists);
        }
        let revision = text.strip_prefix('"').and_then(|text| text.strip_suffix('"')?.parse().ok());
        let detail = "If-Match must be * or an ETag of this interface, such as \"42\"";
        revision.map(IfMatch::Revision).ok_or_else(|| Problem::invalid(detail))
    }

    pub(super) fn revision(self) -> Option<u64> {
        match self {
            IfMatch::Absent | IfMatch::Exists => None,
            IfMatch::Revision(revision) => Some(revision),
        }
    }
}

impl From<IfMatch> for Precondition {
    fn from(if_match: IfMatch) -> Precondition {
        match if_match {
            IfMatch::Absent => Precondition::Any,
            IfMatch::Exists => Precondition::Exists,
            IfMatch::Revision(revision) => Precondition::Revision(revision),
        }
    }
}
