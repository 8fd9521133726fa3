//! The lag of regions as metrics, updated by each scrape.

use std::sync::LazyLock;

use clicktally_metrics::{FIXED, clamped, registered};
use prometheus::{IntGaugeVec, Opts};

use crate::regions::region_status::region_statuses;
use crate::state::ApiState;

static LAG: LazyLock<IntGaugeVec> = LazyLock::new(|| {
    gauge("clicktally_region_lag_seconds", "Age of the time up to which the primary has all clicks of a region")
});
static AT_RISK: LazyLock<IntGaugeVec> =
    LazyLock::new(|| gauge("clicktally_region_clicks_at_risk", "Clicks that only a secondary region holds"));
static GAP: LazyLock<IntGaugeVec> = LazyLock::new(|| {
    let help = "When the primary last noticed that a region's mirror skipped records, in Unix time; 0 for never";
    gauge("clicktally_region_gap_timestamp_seconds", help)
});

fn gauge(name: &str, help: &str) -> IntGaugeVec {
    registered(IntGaugeVec::new(Opts::new(name, help), &["region"]).expect(FIXED))
}

/// A region that is not listed has no series, so that it raises no alert.
pub(super) fn refresh(state: &ApiState) {
    let (regions, now_ms) = (region_statuses(state), state.clock.now_ms());
    for metric in [&LAG, &AT_RISK, &GAP] {
        metric.reset();
    }
    for region in regions.iter().filter(|region| region.progress.is_expected) {
        let label = [region.name.as_str()];
        let noticed_ms = region.progress.gaps.iter().map(|gap| gap.noticed_ms).max().unwrap_or(0);
        LAG.with_label_values(&label).set(clamped(region.progress.lag_ms(now_ms) / 1_000));
        GAP.with_label_values(&label).set(clamped(noticed_ms / 1_000));
        if let Some(clicks) = region.clicks_at_risk {
            AT_RISK.with_label_values(&label).set(clamped(clicks));
        }
    }
}
