//! How long Kafka and other copies keep personal data. Pure.
//!
//! Kafka deletes whole segments, by the age of their newest record. So the first record of a segment stays for
//! `segment.ms` plus `retention.ms`.

use std::collections::BTreeMap;

use clicktally_attribution::conversion;
use clicktally_kafka::{FoundSettings, KafkaConnection};
use clicktally_proto::click_log::{QUARANTINE, RAW_CLICKS, VERDICTS};
use clicktally_proto::event_time::DAY_MS;

/// The topics that can hold personal data. Verdicts are included for their free text. The other topics hold only
/// counts, click ids and sketches.
const PERSONAL_TOPICS: [&str; 4] = [RAW_CLICKS, QUARANTINE, VERDICTS, conversion::TOPIC];

/// A topic setting in milliseconds. `None` if it is absent or -1, which means no limit in Kafka.
fn millis(settings: &BTreeMap<String, String>, key: &str) -> Option<u64> {
    settings.get(key)?.parse().ok()
}

/// How long a topic can keep a record. `segment.ms` counts as 0 if the service does not report it, because users cannot
/// size its segments.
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
        // A secondary region may be disconnected for as long as its Kafka keeps clicks. It may erase and mirror them
        // only after that.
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
