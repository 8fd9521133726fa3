//! W3C Trace Context: what a node logs during a request names the caller's trace.

use axum::extract::Request;
use axum::middleware::Next;
use axum::response::Response;
use tracing::Instrument;

/// A header that is not valid is ignored, as the standard asks.
pub(crate) async fn follow_trace(request: Request, next: Next) -> Response {
    let header = request.headers().get("traceparent").and_then(|value| value.to_str().ok());
    let Some((trace_id, parent_id)) = header.and_then(ids_in) else { return next.run(request).await };
    // At the highest level, so that a log of errors alone has it too.
    let span = tracing::error_span!("request", trace_id, parent_id);
    next.run(request).instrument(span).await
}

/// The ids of the trace and of the caller's span (<https://www.w3.org/TR/trace-context/#traceparent-header>).
fn ids_in(header: &str) -> Option<(&str, &str)> {
    let mut fields = header.split('-');
    let mut hex = |digits: usize| {
        fields
            .next()
            .filter(|field| field.len() == digits && field.bytes().all(|byte| b"0123456789abcdef".contains(&byte)))
    };
    let (version, trace_id, parent_id, _flags) = (hex(2)?, hex(32)?, hex(16)?, hex(2)?);
    // A later version may have more fields.
    let is_known = version != "ff" && (version != "00" || fields.next().is_none());
    let is_set = |id: &str| id.bytes().any(|digit| digit != b'0');
    (is_known && is_set(trace_id) && is_set(parent_id)).then_some((trace_id, parent_id))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_valid_header_names_a_trace() {
        let (trace, parent) = ("4bf92f3577b34da6a3ce929d0e0e4736", "00f067aa0ba902b7");
        for valid in [format!("00-{trace}-{parent}-01"), format!("01-{trace}-{parent}-00-more")] {
            assert_eq!(ids_in(&valid), Some((trace, parent)));
        }
        for invalid in [
            format!("00-{trace}-{parent}"),
            format!("00-{trace}-{parent}-01-more"),
            format!("ff-{trace}-{parent}-01"),
            format!("00-{}-{parent}-01", trace.to_uppercase()),
            format!("00-{}-{parent}-01", "0".repeat(32)),
            format!("00-{trace}-{}-01", "0".repeat(16)),
        ] {
            assert_eq!(ids_in(&invalid), None, "{invalid}");
        }
    }
}
