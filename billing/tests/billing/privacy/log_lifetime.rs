//! How long Kafka and other copies keep personal data.

use std::collections::BTreeMap;

use clicktally_attribution::conversion;
use clicktally_billing_privacy::log_lifetime::{OtherCopies, faults, log_lifetime_ms};
use clicktally_kafka::{FoundSettings, KafkaConnection};
use clicktally_proto::click_log::{QUARANTINE, RAW_CLICKS, VERDICTS};
use clicktally_proto::event_time::DAY_MS;

/// The quarantine has these settings, and the other topics those of a new one.
fn found(retention_ms: &str, segment_ms: &str) -> FoundSettings {
    let topic = |retention: &str, segment: &str| {
        BTreeMap::from([("retention.ms".into(), retention.into()), ("segment.ms".into(), segment.into())])
    };
    let new = topic("604800000", "86400000");
    BTreeMap::from([
        (RAW_CLICKS, new.clone()),
        (conversion::TOPIC, new.clone()),
        (VERDICTS, new),
        (QUARANTINE, topic(retention_ms, segment_ms)),
    ])
}

#[test]
fn the_last_copy_is_the_one_that_stays_longest() {
    let days = |(old_versions_days, set_aside_days, has_secondaries)| {
        OtherCopies { old_versions_days, set_aside_days, has_secondaries }.lifetime_ms(8 * DAY_MS) / DAY_MS
    };
    let copies = [(0, 0, false), (1, 30, false), (42, 30, false), (0, 0, true), (42, 30, true)];
    assert_eq!(copies.map(days), [8, 30, 44, 16, 52]);
}

#[test]
fn a_record_stays_for_its_segment_and_the_retention_and_a_longer_stay_is_reported_with_its_fix() {
    let connection = KafkaConnection::plaintext("k:1".to_owned()).with_topic_prefix("eu.");
    let (new, weekly, endless) =
        (found("604800000", "86400000"), found("604800000", "604800000"), found("-1", "86400000"));
    let lifetimes = [&new, &weekly, &endless, &FoundSettings::new()].map(log_lifetime_ms);
    assert_eq!(lifetimes, [Some(8 * DAY_MS), Some(14 * DAY_MS), None, None]);
    for (settings, days_max) in [(&new, 8), (&weekly, 14), (&endless, 0)] {
        assert_eq!(faults(settings, days_max, &connection), [""; 0]);
    }
    for (settings, kept, retention_ms) in [(&weekly, "14 days", 7 * DAY_MS), (&endless, "limit", 12 * DAY_MS)] {
        let fix = format!("eu.quarantine --add-config retention.ms={retention_ms},segment.ms=86400000");
        let found = faults(settings, 13, &connection);
        assert!(matches!(&found[..], [text] if text.contains(kept) && text.ends_with(&fix)), "{found:?}");
    }
}
