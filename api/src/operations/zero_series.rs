//! A zero for each metric of an alert that has no series yet, so that an absent metric always means a fault.
//!
//! The labels are empty, which Prometheus treats as absent. The zero ends with the metric's first series.

use prometheus::proto::MetricFamily;

/// Name, type and labels. An alert on a metric that appears with its first event needs a row here.
const ZEROES: &[(&str, &str, &str)] = &[
    ("clicktally_archive_backlog_seconds", "gauge", ""),
    ("clicktally_archive_files_total", "counter", ""),
    ("clicktally_archive_lag_offsets", "gauge", ""),
    ("clicktally_archive_stalled_seconds", "gauge", ""),
    ("clicktally_attribution_done_timestamp_seconds", "gauge", ""),
    ("clicktally_backup_age_seconds", "gauge", ""),
    ("clicktally_billing_night_done_timestamp_seconds", "gauge", ""),
    ("clicktally_billing_night_due_timestamp_seconds", "gauge", ""),
    ("clicktally_budget_dollars_at_risk", "gauge", r#"{currency=""}"#),
    ("clicktally_catalog_terms_refused", "gauge", ""),
    ("clicktally_certificate_expiry_timestamp_seconds", "gauge", r#"{file=""}"#),
    ("clicktally_corrections_total", "counter", ""),
    ("clicktally_halted", "gauge", r#"{number="",part=""}"#),
    ("clicktally_hot_key_ratio", "gauge", r#"{rank=""}"#),
    ("clicktally_postgres_older_copies_total", "counter", ""),
    ("clicktally_quality_cause_clicks", "gauge", r#"{cause="",measure="",source=""}"#),
    ("clicktally_reconciliation_divergence_ratio", "gauge", r#"{cause="",day=""}"#),
    ("clicktally_reconciliation_pages", "gauge", r#"{day=""}"#),
    ("clicktally_reconciliation_read_timestamp_seconds", "gauge", ""),
    ("clicktally_region_gap_timestamp_seconds", "gauge", r#"{region=""}"#),
    ("clicktally_region_lag_seconds", "gauge", r#"{region=""}"#),
    ("clicktally_state_broken_invariants_total", "counter", r#"{group="",rule=""}"#),
    ("clicktally_window_rows_refused_total", "counter", ""),
];

/// Returns those that `shown` lacks, in the text format.
pub(super) fn lines(shown: &[MetricFamily]) -> String {
    let mut lines = String::new();
    for (name, kind, labels) in ZEROES {
        if !shown.iter().any(|family| family.name() == *name) {
            lines += &format!("# HELP {name} Nothing to report yet\n# TYPE {name} {kind}\n{name}{labels} 0\n");
        }
    }
    lines
}

#[cfg(test)]
mod tests {
    use prometheus::IntCounter;
    use prometheus::core::Collector;

    use super::*;

    #[test]
    fn a_zero_is_shown_only_until_its_metric_has_a_series() {
        assert!(lines(&[]).contains("\nclicktally_corrections_total 0\n"));
        let later = lines(&IntCounter::new("clicktally_corrections_total", "help").unwrap().collect());
        assert!(!later.contains("corrections") && later.contains("halted"), "{later}");
    }
}
