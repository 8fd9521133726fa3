//! Counts HTTP responses by route and class of status.
//!
//! Every counter is made once, so a request costs a search in the table of routes and one atomic addition. It allocates
//! nothing and takes no lock. Labels come from the table alone: a client cannot create a series.

use std::sync::LazyLock;

use axum::http::{Method, StatusCode};
use clicktally_metrics::{FIXED, registered};
use prometheus::{IntCounter, IntCounterVec, Opts};

use crate::routes::ROUTES;

const CLASSES: [&str; 4] = ["2xx", "3xx", "4xx", "5xx"];
/// The method and route of requests that match no row.
const OTHER: &str = "other";

/// In the order of [`ROUTES`], and last those of all other requests.
static COUNTERS: LazyLock<Vec<ResponseCounters>> = LazyLock::new(|| {
    let options = Opts::new("clicktally_http_responses_total", "HTTP responses, by route and class of status");
    let responses = registered(IntCounterVec::new(options, &["method", "route", "class"]).expect(FIXED));
    let rows = ROUTES.iter().map(|route| (route.method.as_str(), route.path)).chain([(OTHER, OTHER)]);
    let of_row = |(method, route): (&str, &str)| {
        ResponseCounters(CLASSES.map(|class| responses.with_label_values(&[method, route, class])))
    };
    rows.map(of_row).collect()
});

/// The counters of one route.
pub struct ResponseCounters([IntCounter; CLASSES.len()]);

impl ResponseCounters {
    pub fn of(method: &Method, path: &str) -> &'static ResponseCounters {
        &COUNTERS[row_of(method, path).unwrap_or(ROUTES.len())]
    }

    pub fn count(&self, status: StatusCode) {
        self.0[usize::from(status.as_u16() / 100).clamp(2, 5) - 2].inc();
    }
}

/// As in the router, a literal path wins over one with parameters. Clicks and budget checks have literal paths.
fn row_of(method: &Method, path: &str) -> Option<usize> {
    let literal = ROUTES.iter().position(|route| route.path == path && route.method == *method);
    literal.or_else(|| ROUTES.iter().position(|route| route.method == *method && fits(route.path, path)))
}

fn fits(template: &str, path: &str) -> bool {
    let mut segments = path.split('/');
    let has = |wanted: &str| segments.next().is_some_and(|segment| segment == wanted || wanted.starts_with('{'));
    template.split('/').all(has) && segments.next().is_none()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_request_is_counted_under_its_own_row_or_under_none() {
        for (row, route) in ROUTES.iter().enumerate() {
            assert_eq!(row_of(&route.method, &route.path.replace(['{', '}'], "x")), Some(row), "{}", route.path);
        }
        for path in ["/v1/clicks", "/v1/ads/7/8", "/v1", "/docs", ""] {
            assert_eq!(row_of(&Method::GET, path), None, "{path}");
        }
    }

    #[test]
    fn a_status_is_counted_in_its_class() {
        let counters = ResponseCounters::of(&Method::GET, "/no/such/path");
        for status in [202, 302, 302, 400, 429, 499, 500, 503, 503, 999] {
            counters.count(StatusCode::from_u16(status).unwrap());
        }
        assert_eq!(counters.0.each_ref().map(|counter| counter.get()), [1, 2, 3, 4]);
    }
}
