//! What a node's settings lack against the recommended profile. `doctor` and the status page show it.
//!
//! Another period or another hour is the operator's choice, and no gap. A gap is a protection that is off or weaker.

use clicktally_api::state::profile_gap::ProfileGap;
use clicktally_proto::clock::{Clock, SystemClock};
use clicktally_proto::text::time::format_time;

use crate::config::{Config, RECOMMENDED_PROFILE, Role};

/// The gaps that change money come first. The last entry proposes the profile, if the node has gaps and names none.
pub fn profile_gaps(config: &Config) -> Vec<ProfileGap> {
    let Config { fraud, nightly, reports, billing, log, privacy, .. } = Config::recommended();
    let region_bills = !config.region.is_secondary();
    let mut gaps = Vec::new();
    if config.fraud.mode != fraud.mode {
        gaps.push(gap("fraud.mode", fraud.mode.as_str(), "suspected fraud is billed to advertisers"));
    }
    if region_bills && config.billing.free_after_stop_s == 0 {
        let consequence = "the clicks of a paused or ended campaign are billed for ever";
        gaps.push(gap("billing.free_after_stop_s", billing.free_after_stop_s.cast_signed(), consequence));
    }
    if region_bills && config.has(Role::Archive) && config.nightly.schedule.is_empty() {
        gaps.push(gap("nightly.schedule", nightly.schedule, "days are billed only when an operator starts a run"));
    }
    if region_bills && config.nightly.not_before_ms > SystemClock.now_ms() {
        let consequence = format!("no nightly run starts before {}", format_time(config.nightly.not_before_ms));
        gaps.push(gap("nightly.not_before_ms", 0, &consequence));
    }
    if config.reports.postgres_days == 0 && config.reports.postgres_hours == 0 {
        gaps.push(gap("reports.postgres_days", u32::from(reports.postgres_days), "PostgreSQL keeps all rows by ad"));
    }
    if region_bills && config.billing.writes_minutes != billing.writes_minutes {
        gaps.push(gap("billing.writes_minutes", billing.writes_minutes, "each run copies its minutes into PostgreSQL"));
    }
    if config.log.window_counts_days == 0 {
        let consequence = "the topic window_counts keeps every window";
        gaps.push(gap("log.window_counts_days", u32::from(log.window_counts_days), consequence));
    }
    if !(1..=privacy.log_days_max).contains(&config.privacy.log_days_max) {
        let consequence =
            format!("Kafka may keep personal data beyond {} days without a warning", privacy.log_days_max);
        gaps.push(gap("privacy.log_days_max", privacy.log_days_max, &consequence));
    }
    gaps.retain(|gap| !config.node.accepted_gaps.contains(&gap.key));
    if !gaps.is_empty() && config.profile.is_empty() {
        let consequence = "one key gives all of these settings (first read docs/operating/profile.md)";
        gaps.push(gap("profile", RECOMMENDED_PROFILE, consequence));
    }
    gaps
}

fn gap(key: &str, recommended: impl Into<toml::Value>, consequence: &str) -> ProfileGap {
    let value = recommended.into();
    let setting = match key.split_once('.') {
        Some((section, name)) => format!("[{section}] {name} = {value}"),
        None => format!("{key} = {value}"),
    };
    ProfileGap { key: key.to_owned(), consequence: consequence.to_owned(), setting }
}
