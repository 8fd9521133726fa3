//! What became of the clicks offered to capture.

use std::sync::LazyLock;

use clicktally_metrics::{FIXED, registered};
use prometheus::{IntCounter, IntCounterVec, Opts};

/// `outcome`: accepted, invalid, unavailable, limited; expired and repeated (of a signed link).
pub static CAPTURE_CLICKS: LazyLock<IntCounterVec> = LazyLock::new(|| {
    let options = Opts::new("clicktally_capture_clicks_total", "Clicks offered to this node's capture, by outcome");
    registered(IntCounterVec::new(options, &["outcome"]).expect(FIXED))
});

pub static CAPTURE_DUPLICATES: LazyLock<IntCounter> = LazyLock::new(|| {
    let help = "Accepted clicks that duplicate a click which this node accepted recently";
    registered(IntCounter::new("clicktally_capture_duplicates_total", help).expect(FIXED))
});
