//! Sums the minutes of a campaign or an ad into the spans of an answer.

use clicktally_proto::event_time::WINDOW_MS;
use serde::Serialize;
use utoipa::ToSchema;

use crate::state::recent_counts::{Clicks, MINUTES};

const VENDOR: &str = "clicktally";
/// A velocity over less time would be mostly chance.
const COUNTED_MS_MIN: u64 = 1_000;
/// The `type` of each metric, by span.
const METRIC_TYPES: [[&str; 3]; 4] = [
    ["clicks_current", "invalid_clicks_current", "clicks_per_s_current"],
    ["clicks_1m", "invalid_clicks_1m", "clicks_per_s_1m"],
    ["clicks_5m", "invalid_clicks_5m", "clicks_per_s_5m"],
    ["clicks_15m", "invalid_clicks_15m", "clicks_per_s_15m"],
];

#[derive(Debug, Clone, Copy, PartialEq, Serialize, ToSchema)]
pub(super) struct SignalSpan {
    /// Valid clicks, each once.
    clicks: u64,
    /// Marked at capture, or since by an enforced verdict.
    invalid_clicks: u64,
    /// The velocity: valid clicks a second, to three decimals.
    clicks_per_s: f64,
    /// Present and true if the replica may have evicted a minute of the span. The counts are lower bounds then.
    #[serde(skip_serializing_if = "Option::is_none")]
    partial: Option<bool>,
}

/// The object `Metric` of OpenRTB 2.5 and 2.6.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct OpenRtbMetric {
    /// `clicks`, `invalid_clicks` or `clicks_per_s`, followed by `_current`, `_1m`, `_5m` or `_15m`.
    r#type: &'static str,
    value: f64,
    /// Always `clicktally`.
    vendor: &'static str,
}

/// The current minute, and the 1, 5 and 15 full minutes before it.
///
/// `minutes`: newest first, of which `minutes_held` are whole. `counted_ms`: how much of the current one is counted.
pub(super) fn spans_of(minutes: &[Clicks; MINUTES], minutes_held: usize, counted_ms: u64) -> [SignalSpan; 4] {
    let current = (0..1, counted_ms.clamp(COUNTED_MS_MIN, WINDOW_MS));
    [current, (1..2, WINDOW_MS), (1..6, 5 * WINDOW_MS), (1..MINUTES, 15 * WINDOW_MS)].map(|(span, length_ms)| {
        let partial = (span.end > minutes_held).then_some(true);
        let mut sum = Clicks::default();
        minutes[span].iter().for_each(|minute| sum.add(*minute));
        let clicks_per_s = (sum.valid.saturating_mul(1_000_000) / length_ms) as f64 / 1_000.0;
        SignalSpan { clicks: sum.valid, invalid_clicks: sum.invalid, clicks_per_s, partial }
    })
}

/// A metric cannot say that it is a lower bound, so a partial span has none.
pub(super) fn metrics_of(spans: &[SignalSpan; 4]) -> Vec<OpenRtbMetric> {
    let whole = spans.iter().zip(METRIC_TYPES).filter(|(span, _)| span.partial.is_none());
    let values = whole.flat_map(|(span, types)| {
        types.into_iter().zip([span.clicks as f64, span.invalid_clicks as f64, span.clicks_per_s])
    });
    values.map(|(r#type, value)| OpenRtbMetric { r#type, value, vendor: VENDOR }).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// 30 valid clicks in the current minute, 60 in the one before, and so on; one invalid click in each.
    fn minutes() -> [Clicks; MINUTES] {
        std::array::from_fn(|ago| Clicks { valid: 30 * (ago as u64 + 1), invalid: 1 })
    }

    #[test]
    fn full_minutes_end_where_the_current_one_begins() {
        let found = spans_of(&minutes(), MINUTES, 20_000);
        let found = found.map(|span| (span.clicks, span.invalid_clicks, span.clicks_per_s));
        assert_eq!(found, [(30, 1, 1.5), (60, 1, 1.0), (600, 5, 2.0), (4_050, 15, 4.5)]);
        assert_eq!(spans_of(&minutes(), MINUTES, 0)[0].clicks_per_s, 30.0);
    }

    #[test]
    fn a_span_with_an_evicted_minute_says_so_and_has_no_metric() {
        let spans = spans_of(&minutes(), 6, 20_000);
        assert_eq!(spans.map(|span| span.partial), [None, None, None, Some(true)]);
        let last = serde_json::to_value(metrics_of(&spans).last()).unwrap();
        assert_eq!(last, serde_json::json!({"type": "clicks_per_s_5m", "value": 2.0, "vendor": "clicktally"}));
    }
}
