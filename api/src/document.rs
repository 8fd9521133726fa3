//! The OpenAPI document: what the handlers say of themselves, and the errors that follow from the table of routes.
//!
//! A handler names the errors that are its own. Those of its gate, of its node's role and of a body are written here
//! once, for every route that can give them.

use axum::http::{Method, StatusCode};
use serde_json::Value;
use utoipa::OpenApi;
use utoipa::openapi::path::Operation;
use utoipa::openapi::response::{Response, ResponseBuilder};
use utoipa::openapi::security::{HttpAuthScheme, HttpBuilder, SecurityRequirement, SecurityScheme};
use utoipa::openapi::{ContentBuilder, PathItem, Ref, RefOr};

use crate::access::role::Caller;
use crate::problem::PROBLEM_TYPE;
use crate::routes::{Audit, Document, NodeRole, ROUTES, Route};

const JSON: &str = "application/json";
/// The name of the one way to say who calls.
const BEARER: &str = "bearer";
const PROBLEM: &str = "#/components/schemas/Problem";
/// Example bodies by operation id. Each is under `request`, or under the status of its response.
const EXAMPLES: &str = include_str!("examples.json");

/// The document that `/openapi.json` answers.
pub fn document() -> utoipa::openapi::OpenApi {
    let mut document = Document::openapi();
    let bearer = HttpBuilder::new().scheme(HttpAuthScheme::Bearer).description(Some("An API key or a JWT")).build();
    document.components.get_or_insert_default().add_security_scheme(BEARER, SecurityScheme::Http(bearer));
    let examples = examples();
    for route in ROUTES {
        let path = document.paths.paths.get_mut(route.path);
        if let Some(operation) = path.and_then(|path| operation_of(path, &route.method)) {
            add_common_errors(operation, route);
            name_problems(operation);
            describe_answers(operation);
            add_examples(operation, &examples[route.operation]);
            if route.caller != Caller::Anyone {
                // A cluster without an access file asks for none.
                operation.security =
                    Some(vec![SecurityRequirement::new(BEARER, [""; 0]), SecurityRequirement::default()]);
            }
        }
    }
    document
}

fn operation_of<'a>(path: &'a mut PathItem, method: &Method) -> Option<&'a mut Operation> {
    match method.as_str() {
        "GET" => path.get.as_mut(),
        "POST" => path.post.as_mut(),
        "PUT" => path.put.as_mut(),
        "PATCH" => path.patch.as_mut(),
        "DELETE" => path.delete.as_mut(),
        _ => None,
    }
}

/// What a handler says of a status itself stays.
fn add_common_errors(operation: &mut Operation, route: &Route) {
    let has_body = operation.request_body.is_some();
    let has_input = has_body || operation.parameters.as_ref().is_some_and(|parameters| !parameters.is_empty());
    let needs_a_role = route.caller.needs_a_role();
    let errors = [
        (has_input, 400, "A parameter or the body is not valid"),
        (needs_a_role, 401, "The cluster has an access file, and the request has no known key"),
        (
            needs_a_role,
            403,
            "The role of the caller or the port does not allow this, or a node without keys refuses a stranger",
        ),
        (has_body, 408, "The body did not arrive in time"),
        (has_body, 413, "The body is larger than 1 MiB, as sent or decompressed"),
        (has_body, 415, "The body has a Content-Encoding other than gzip and zstd"),
        (route.role != NodeRole::Any, 421, "This node lacks the role of the route"),
        (route.audit == Audit::EachRequest, 503, "The request cannot be recorded now, so nothing was changed"),
        (needs_a_role, 503, "The role of the caller has too many requests in flight"),
    ];
    for (_, status, description) in errors.into_iter().filter(|(can_occur, ..)| *can_occur) {
        let error = || RefOr::T(problem(description));
        operation.responses.responses.entry(status.to_string()).or_insert_with(error);
    }
}

fn problem(description: &str) -> Response {
    let content = ContentBuilder::new().schema(Some(Ref::new(PROBLEM))).build();
    ResponseBuilder::new().description(description).content(JSON, content).build()
}

/// OpenAPI requires a description of each answer, and generators of clients refuse a document that lacks one.
fn describe_answers(operation: &mut Operation) {
    for (status, response) in &mut operation.responses.responses {
        let name = status.parse::<StatusCode>().ok().and_then(|status| status.canonical_reason());
        if let RefOr::T(response) = response
            && response.description.is_empty()
        {
            name.unwrap_or(status).clone_into(&mut response.description);
        }
    }
}

/// The annotations of handlers give every body the type of JSON.
fn name_problems(operation: &mut Operation) {
    for response in operation.responses.responses.values_mut() {
        let RefOr::T(response) = response else { continue };
        let is_problem = |content: &RefOr<utoipa::openapi::Content>| match content {
            RefOr::T(content) => matches!(&content.schema, Some(RefOr::Ref(schema)) if schema.ref_location == PROBLEM),
            RefOr::Ref(_) => false,
        };
        if response.content.get(JSON).is_some_and(is_problem)
            && let Some(content) = response.content.shift_remove(JSON)
        {
            response.content.insert(PROBLEM_TYPE.to_owned(), content);
        }
    }
}

/// Null if the file is not valid JSON, which a test rules out.
fn examples() -> Value {
    let mut examples: Value = serde_json::from_str(EXAMPLES).unwrap_or_default();
    // The document must be the same with and without serde_json's `preserve_order` feature.
    examples.sort_all_objects();
    examples
}

fn add_examples(operation: &mut Operation, examples: &Value) {
    if let Some(RefOr::T(body)) = &mut operation.request_body
        && let Some(RefOr::T(content)) = body.content.get_mut(JSON)
    {
        content.example = examples.get("request").cloned();
    }
    for (status, response) in &mut operation.responses.responses {
        if let RefOr::T(response) = response
            && let Some(RefOr::T(content)) = response.content.get_mut(JSON)
        {
            content.example = examples.get(status.as_str()).cloned();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_error_is_a_problem_by_its_own_media_type() {
        let document = serde_json::to_value(document()).unwrap();
        let mut checked = 0;
        for operation in document["paths"].as_object().unwrap().values().flat_map(|path| path.as_object().unwrap()) {
            for (status, answer) in operation.1["responses"].as_object().unwrap() {
                let types: Vec<&String> =
                    answer["content"].as_object().map(|all| all.keys().collect()).unwrap_or_default();
                let is_error = status.parse::<u16>().unwrap() >= 400;
                assert_eq!(types == [PROBLEM_TYPE], is_error, "{} {status}: {types:?}", operation.1["operationId"]);
                checked += usize::from(is_error);
            }
        }
        assert!(checked > ROUTES.len(), "{checked}");
    }

    fn documented_operation<'a>(document: &'a Value, route: &Route) -> &'a Value {
        &document["paths"][route.path][route.method.as_str().to_lowercase()]
    }

    #[test]
    fn every_operation_has_a_short_summary_and_a_description() {
        let document = serde_json::to_value(document()).unwrap();
        for route in ROUTES {
            let operation = documented_operation(&document, route);
            let summary = operation["summary"].as_str().unwrap_or_default();
            let description = operation["description"].as_str().unwrap_or_default();
            assert!((1..=60).contains(&summary.len()), "{}: the summary is {summary:?}", route.operation);
            assert!(!description.is_empty(), "{} has no description", route.operation);
        }
    }

    #[test]
    fn every_example_is_shown_with_its_request_or_response() {
        let document = serde_json::to_value(document()).unwrap();
        let examples = examples();
        for (name, bodies) in examples.as_object().unwrap() {
            let route = ROUTES.iter().find(|route| route.operation == name.as_str()).unwrap();
            let operation = documented_operation(&document, route);
            for (place, example) in bodies.as_object().unwrap() {
                let body = match place.as_str() {
                    "request" => &operation["requestBody"],
                    status => &operation["responses"][status],
                };
                assert_eq!(&body["content"][JSON]["example"], example, "{name} {place}");
            }
        }
    }

    #[test]
    fn a_number_or_a_text_is_documented_as_either() {
        let document = serde_json::to_value(document()).unwrap();
        let forms = document["components"]["schemas"]["Scalar"]["oneOf"].as_array().unwrap().clone();
        let types: Vec<&Value> = forms.iter().map(|form| &form["type"]).collect();
        assert_eq!(types, ["number", "string"]);
    }

    #[test]
    fn the_committed_copy_is_this_document() {
        let path = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/openapi.json");
        let document = document().to_pretty_json().unwrap() + "\n";
        if std::env::var_os("CLICKTALLY_WRITE_OPENAPI").is_some() {
            std::fs::write(&path, &document).unwrap();
        }
        let advice =
            "the interface has changed: run this test with CLICKTALLY_WRITE_OPENAPI=1, and see docs/reference/http.md";
        assert!(std::fs::read_to_string(path).unwrap() == document, "{advice}");
    }
}
