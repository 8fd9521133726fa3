//! Metrics of the budget lane.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use clicktally_metrics::{FIXED, registered};
use clicktally_proto::money::{Currency, Micros};
use prometheus::{GaugeVec, Histogram, HistogramOpts, Opts};

pub(super) static STALENESS: LazyLock<Histogram> = LazyLock::new(|| {
    let options = HistogramOpts::new(
        "clicktally_budget_staleness_seconds",
        "Age of the replica's proof of being current, at each check",
    )
    .buckets(vec![0.05, 0.1, 0.25, 0.5, 1.0, 2.0, 5.0, 15.0]);
    registered(Histogram::with_opts(options).expect(FIXED))
});

static AT_RISK: LazyLock<GaugeVec> = LazyLock::new(|| {
    let help = "Possible uncounted spend of all recently checked campaigns of a currency, in its units";
    registered(GaugeVec::new(Opts::new("clicktally_budget_dollars_at_risk", help), &["currency"]).expect(FIXED))
});

/// Exports the money at risk by currency, because amounts in different currencies cannot be added.
pub(super) fn show_at_risk(sums: &BTreeMap<Currency, Micros>) {
    for (currency, sum) in sums {
        // For display only: no decision reads this.
        AT_RISK.with_label_values(&[currency.as_str()]).set(*sum as f64 / 1e6);
    }
}
