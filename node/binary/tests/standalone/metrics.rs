//! The metrics of this test program, as `/metrics` would show them. All tests share them.

pub(crate) fn metrics_page() -> String {
    prometheus::TextEncoder.encode_to_string(&prometheus::gather()).unwrap()
}

/// `series`: a name with its labels, which are in alphabetical order.
pub(crate) fn metric(series: &str) -> i64 {
    let value = metrics_page().lines().find_map(|line| line.strip_prefix(series)?.trim().parse().ok());
    value.unwrap_or_else(|| panic!("there is no series {series}"))
}
