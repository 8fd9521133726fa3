//! The query string as parameters by name.

use axum::extract::{FromRequestParts, Query};
use axum::http::request::Parts;

use crate::problem::Problem;
use crate::text_forms::query_parameters::{ParameterError, Parameters, by_name};

/// Each name occurs once.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QueryParameters(pub Parameters);

impl<S: Send + Sync> FromRequestParts<S> for QueryParameters {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<QueryParameters, Problem> {
        let query = Query::<Vec<(String, String)>>::from_request_parts(parts, state).await;
        let Query(pairs) = query.map_err(|rejection| Problem::invalid(rejection.body_text()))?;
        Ok(QueryParameters(by_name(pairs)?))
    }
}

impl From<ParameterError> for Problem {
    fn from(error: ParameterError) -> Problem {
        Problem::invalid(error.to_string())
    }
}
