//! How long Kafka and other copies keep personal data. Pure.
//!
//! Kafka deletes whole segments, by the age of their newest record. So the first record of a segment stays for
//! `segment.ms` plus `retention.ms`.

use std::collections::BTreeMap;

use clicktally_attribution::conversion;
use clicktally_kafka::{FoundSettings, KafkaConnection};
use clicktally_proto::click_log::{QUARANTINE, RAW_CLICKS, VERDICTS};
use clicktally_proto::event_time::DAY_MS;

/// A verdict has free text. The other topics hold counts, click ids and sketches.
const PERSONAL_TOPICS: [&str; 4] = [RAW_CLICKS, QUARANTINE, VERDICTS, conversion::TOPIC];

/// `None` also for Kafka's -1, which means no limit.
fn millis(settings: &BTreeMap<String, String>, key: &str) -> Option<u64> {
    settings.get(key)?.parse().ok()
}

/// A service that does not report `segment.ms` has no segments that a user could size.
fn lifetime_ms(settings: &BTreeMap<String, String>) -> Option<u64> {
    Some(millis(settings, "retention.ms")?.saturating_add(millis(settings, "segment.ms").unwrap_or(0)))
}

/// The longest that a record with personal data stays. `None`: a topic has no limit, or its settings cannot be read.
pub fn log_lifetime_ms(found: &FoundSettings) -> Option<u64> {
    PERSONAL_TOPICS.iter().try_fold(0, |longest, topic| Some(lifetime_ms(found.get(topic)?)?.max(longest)))
}

/// The copies that an erasure does not reach, besides Kafka's. Backups hold no personal field.
#[derive(Debug, Clone, Copy, Default)]
pub struct OtherCopies {
    /// How long old versions and replicas of the archive keep a deleted file.
    pub old_versions_days: u32,
    /// How long damaged files of the spool and a watcher's rejected rows stay.
    pub set_aside_days: u32,
    /// Other regions with the same settings send their clicks here.
    pub has_secondaries: bool,
}

impl OtherCopies {
    /// How long after an erasure its last copy stays, if Kafka keeps a record for `log_ms`.
    pub fn lifetime_ms(self, log_ms: u64) -> u64 {
        // A bucket rounds an expiry up to midnight, and deletes during the day after it.
        let versions_days = if self.old_versions_days > 0 { u64::from(self.old_versions_days) + 2 } else { 0 };
        let here_ms = log_ms.max(versions_days.max(self.set_aside_days.into()) * DAY_MS);
        // A secondary may be cut off for as long as its Kafka keeps clicks. Only then does it erase and mirror them.
        here_ms.saturating_add(if self.has_secondaries { log_ms } else { 0 })
    }
}

/// Describes each topic that keeps records longer than `[privacy] log_days_max`, with the command that fixes it.
pub fn faults(found: &FoundSettings, days_max: u32, connection: &KafkaConnection) -> Vec<String> {
    let allowed_ms = u64::from(days_max) * DAY_MS;
    let fault = |topic: &str| {
        let settings = found.get(topic).filter(|settings| days_max > 0 && settings.contains_key("retention.ms"))?;
        let kept = match lifetime_ms(settings) {
            Some(kept_ms) if kept_ms <= allowed_ms => return None,
            Some(kept_ms) => format!("for up to {} days (retention.ms plus segment.ms)", kept_ms.div_ceil(DAY_MS)),
            None => "without a limit".to_owned(),
        };
        let retention_ms = millis(settings, "retention.ms").unwrap_or(u64::MAX).min(allowed_ms - DAY_MS);
        let (topic, brokers) = (connection.topic(topic), connection.brokers());
        Some(format!(
            "topic {topic} keeps personal data {kept}, and [privacy] log_days_max is {days_max}: change that key, or \
             run kafka-configs.sh --bootstrap-server {brokers} --alter --entity-type topics --entity-name {topic} \
             --add-config retention.ms={retention_ms},segment.ms={DAY_MS}"
        ))
    };
    PERSONAL_TOPICS.into_iter().filter_map(fault).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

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
}
