//! What the scorer of this node has done.

use std::sync::LazyLock;

use clicktally_metrics::{FIXED, registered};
use prometheus::{Counter, IntCounter, IntCounterVec, IntGauge, Opts};

pub struct ScorerMetrics {
    pub(super) judged: IntCounter,
    pub(super) uncounted: IntCounter,
    pub(super) dropped: IntCounter,
    pub(super) verdicts: IntCounter,
    pub(super) serial_seconds: Counter,
    pub(super) slices: IntGauge,
    pub(super) clicks_held: IntGauge,
}

pub static METRICS: LazyLock<ScorerMetrics> = LazyLock::new(|| {
    let help = "Clicks of this scorer's slices, by outcome: judged, untimely, or dropped because a table was full";
    let clicks = Opts::new("clicktally_scorer_clicks_total", help);
    let clicks = registered(IntCounterVec::new(clicks, &["outcome"]).expect(FIXED));
    let verdicts = IntCounter::new("clicktally_scorer_verdicts_total", "Verdicts that this scorer has written");
    let help = "Time in the steps of this scorer that only one thread can do";
    let serial_seconds = Counter::new("clicktally_scorer_serial_seconds_total", help);
    let gauge = |name: &str, help: &str| registered(IntGauge::new(name, help).expect(FIXED));
    ScorerMetrics {
        judged: clicks.with_label_values(&["judged"]),
        uncounted: clicks.with_label_values(&["untimely"]),
        dropped: clicks.with_label_values(&["dropped"]),
        verdicts: registered(verdicts.expect(FIXED)),
        serial_seconds: registered(serial_seconds.expect(FIXED)),
        slices: gauge("clicktally_scorer_slices", "Slices of the subjects that this node judges"),
        clicks_held: gauge("clicktally_scorer_clicks_held", "Clicks in the memory of this scorer"),
    }
});
