//! What became of the clicks and the impressions offered to capture.

use std::sync::LazyLock;

use clicktally_metrics::{FIXED, registered};
use prometheus::{Histogram, HistogramOpts, IntCounter, IntCounterVec, Opts};

/// The last two are those of a signed link.
const OUTCOMES: [&str; 6] = ["accepted", "invalid", "unavailable", "limited", "expired", "repeated"];

pub static CAPTURE_CLICKS: LazyLock<IntCounterVec> = LazyLock::new(|| {
    let options = Opts::new("clicktally_capture_clicks_total", "Clicks offered to this node's capture, by outcome");
    let clicks = registered(IntCounterVec::new(options, &["outcome"]).expect(FIXED));
    // `rate` misses the events with which a series begins.
    for outcome in OUTCOMES {
        clicks.with_label_values(&[outcome]).inc_by(0);
    }
    clicks
});

pub static CAPTURE_SECONDS: LazyLock<Histogram> = LazyLock::new(|| {
    let help = "Time that Kafka or the spool took to store or refuse the clicks of one POST /v1/clicks";
    let buckets = vec![0.002, 0.005, 0.01, 0.02, 0.05, 0.1, 0.2, 0.5, 1.0, 2.0, 5.0];
    registered(
        Histogram::with_opts(HistogramOpts::new("clicktally_capture_seconds", help).buckets(buckets)).expect(FIXED),
    )
});

pub static CAPTURE_DUPLICATES: LazyLock<IntCounter> = LazyLock::new(|| {
    let help = "Accepted clicks that duplicate a click which this node accepted recently";
    registered(IntCounter::new("clicktally_capture_duplicates_total", help).expect(FIXED))
});

pub static IMPRESSIONS: LazyLock<IntCounterVec> = LazyLock::new(|| {
    let options = Opts::new("clicktally_impressions_total", "Impressions offered to this node, by outcome");
    let impressions = registered(IntCounterVec::new(options, &["outcome"]).expect(FIXED));
    for outcome in ["batch", "pixel", "pixel_robot", "pixel_lost"] {
        impressions.with_label_values(&[outcome]).inc_by(0);
    }
    impressions
});
