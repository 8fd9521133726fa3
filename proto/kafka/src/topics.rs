//! Which topics there are, and the settings of each.

use clicktally_proto::click_log::{
    LATE_CLICKS, LOG_CLOCK, QUARANTINE, RAW_CLICKS, VERDICT_PARTITIONS, VERDICTS, WINDOW_COUNTS,
};
use clicktally_proto::event_time::DAY_MS;
use clicktally_proto::identity::shard_key::Partitioner;

use crate::direct::{FoundTopic, Settings};
use crate::record_limits::{ENVELOPE_BYTES_MAX, WRITTEN_RECORD_BYTES_MAX};
use crate::rights::Right;
use crate::topic_settings::{IN_SYNC, Needed, TopicSettings, UNCLEAN_ELECTION, check_copies, complaints};

/// Few partitions: these topics carry aggregates and exceptions, and each partition costs its reader a progress row.
const WINDOW_COUNTS_PARTITIONS: i32 = 4;
const LATE_CLICKS_PARTITIONS: i32 = 4;
const QUARANTINE_PARTITIONS: i32 = 1;
const LOG_CLOCK_PARTITIONS: i32 = 1;
const CONVERSIONS: &str = "conversions";
/// Conversions are few beside clicks, and one partition gives them one order.
pub const CONVERSION_PARTITIONS: u16 = 1;

/// The topics that the archive copies.
pub(super) const ARCHIVED: [&str; 3] = [RAW_CLICKS, VERDICTS, CONVERSIONS];

pub(super) struct TopicSpec {
    pub(super) name: &'static str,
    pub(super) partitions: i32,
    settings: TopicSettings,
}

/// What the brokers report about a topic that exists.
pub(super) struct TopicFacts<'a> {
    /// With the prefix.
    pub(super) name: &'a str,
    pub(super) found: &'a FoundTopic,
    /// `None`: this user may not read them.
    pub(super) settings: Option<&'a Settings>,
    pub(super) live_brokers: usize,
    /// For the commands in messages.
    pub(super) bootstrap: &'a str,
    /// As configured.
    pub(super) replication: Option<i32>,
}

#[derive(Debug)]
pub(super) struct TopicFault {
    /// With its fix.
    pub(super) text: String,
    /// Otherwise a node runs, and reports the fault.
    pub(super) stops_start: bool,
}

/// `replication`: copies of each partition that this node makes topics with. `None`: the brokers' default.
pub(super) fn all(partitioner: Partitioner, replication: Option<i32>) -> [TopicSpec; 7] {
    const HOUR_MS: u64 = 60 * 60 * 1_000;
    const WEEK_MS: u64 = 7 * 24 * HOUR_MS;
    let record_max = (WRITTEN_RECORD_BYTES_MAX + ENVELOPE_BYTES_MAX) as u64;
    // Two of three copies: an acknowledged record survives the loss of a broker, and one broker may be away.
    let in_sync = (replication.unwrap_or(0) >= 3).then_some((IN_SYNC, Needed::AtLeast(2)));
    let kept_a_week = || {
        let mut settings = vec![
            ("cleanup.policy", Needed::Exactly("delete")),
            ("retention.ms", Needed::AtLeast(WEEK_MS)),
            // Kafka deletes whole segments, so personal data stays this much longer than the retention.
            ("segment.ms", Needed::Initially(24 * HOUR_MS)),
            ("max.message.bytes", Needed::AtLeast(record_max)),
        ];
        settings.extend(in_sync.clone());
        settings
    };
    let archived = || {
        let mut settings = kept_a_week();
        // A limit by size would drop records that are not archived yet.
        settings.push(("retention.bytes", Needed::Exactly("-1")));
        // Arrival is the broker's time, so that a producer's clock decides nothing about completeness.
        settings.push(("message.timestamp.type", Needed::Exactly("LogAppendTime")));
        settings
    };
    let mut compacted = vec![("cleanup.policy", Needed::OneOf(&["compact", "compact,delete", "delete,compact"]))];
    compacted.extend(in_sync.clone());
    // It has no reader: the stamp is in the acknowledgement.
    let clock = vec![
        ("cleanup.policy", Needed::Exactly("delete")),
        ("retention.ms", Needed::AtLeast(HOUR_MS)),
        ("message.timestamp.type", Needed::Exactly("LogAppendTime")),
    ];
    [
        TopicSpec { name: RAW_CLICKS, partitions: partitioner.partitions(), settings: archived() },
        TopicSpec { name: VERDICTS, partitions: VERDICT_PARTITIONS.into(), settings: archived() },
        TopicSpec { name: CONVERSIONS, partitions: CONVERSION_PARTITIONS.into(), settings: archived() },
        TopicSpec { name: WINDOW_COUNTS, partitions: WINDOW_COUNTS_PARTITIONS, settings: compacted },
        TopicSpec { name: LATE_CLICKS, partitions: LATE_CLICKS_PARTITIONS, settings: kept_a_week() },
        TopicSpec { name: QUARANTINE, partitions: QUARANTINE_PARTITIONS, settings: kept_a_week() },
        TopicSpec { name: LOG_CLOCK, partitions: LOG_CLOCK_PARTITIONS, settings: clock },
    ]
}

/// The settings with which `window_counts` keeps its records for so many days.
pub(super) fn expiring_windows(days: u16) -> [(&'static str, String); 3] {
    // Kafka deletes whole segments.
    let [retention, segment] = [days, 1].map(|days| (u64::from(days) * DAY_MS).to_string());
    [("cleanup.policy", "compact,delete".to_owned()), ("retention.ms", retention), ("segment.ms", segment)]
}

impl TopicSpec {
    /// The settings of a new topic.
    pub(super) fn values(&self) -> Vec<(&'static str, String)> {
        self.settings.iter().map(|(key, needed)| (*key, needed.value())).collect()
    }

    pub(super) fn with_clean_elections(mut self) -> TopicSpec {
        self.settings.push((UNCLEAN_ELECTION, Needed::Exactly("false")));
        self
    }

    pub(super) fn faults(&self, facts: &TopicFacts<'_>) -> Vec<TopicFault> {
        let TopicFacts { name, found, bootstrap, live_brokers, .. } = *facts;
        let unknown = Settings::new();
        let (settings, copies) = (facts.settings.unwrap_or(&unknown), found.copies.iter().copied().min().unwrap_or(0));

        let mut stopping = complaints(name, &self.settings, settings, bootstrap);
        stopping.extend(self.wrong_partitions(name, found.copies.len()));
        let in_sync = settings.get(IN_SYNC).map(String::as_str);
        stopping.extend(check_copies(name, copies, facts.replication.unwrap_or(0), in_sync).err());

        let mut durable = vec![(UNCLEAN_ELECTION, Needed::Exactly("false"))];
        if copies >= 3 && self.name != LOG_CLOCK {
            durable.push((IN_SYNC, Needed::AtLeast(2)));
        }
        let mut reported = complaints(name, &durable, settings, bootstrap);
        if copies == 1 && live_brokers > 1 {
            reported.push(format!(
                "topic {name} has one replica on {live_brokers} brokers, so it is lost with one broker: add replicas \
                 with kafka-reassign-partitions.sh"
            ));
        }
        let is_read = ![QUARANTINE, LOG_CLOCK].contains(&self.name);
        let lacks = |right: Right| found.rights.is_some_and(|granted| !right.is_in(granted));
        let missing = [
            (Right::Read, is_read && lacks(Right::Read)),
            (Right::Write, lacks(Right::Write)),
            (Right::DescribeConfigs, facts.settings.is_none()),
            // Without it the brokers delete by age, whatever was archived.
            (Right::AlterConfigs, ARCHIVED.contains(&self.name) && lacks(Right::AlterConfigs)),
        ];
        reported.extend(missing.iter().filter(|(_, is)| *is).map(|(right, _)| right.missing_on_topic(name)));
        reported.retain(|text| !stopping.contains(text));

        let faults =
            |texts: Vec<String>, stops_start| texts.into_iter().map(move |text| TopicFault { text, stops_start });
        faults(stopping, true).chain(faults(reported, false)).collect()
    }

    /// Each partition of the raw topic is a shard, and the archive knows how many verdicts and conversions have. Other topics may
    /// have any number.
    fn wrong_partitions(&self, name: &str, found: usize) -> Option<String> {
        let partitions = self.partitions;
        match self.name {
            _ if i32::try_from(found) == Ok(partitions) => None,
            RAW_CLICKS => Some(format!(
                "topic {name} has {found} partitions, but cluster.groups × 16 is {partitions}. Each partition is a shard: set \
                 cluster.groups to the number that the topic was made for, or give the new cluster a [log] topic_prefix"
            )),
            VERDICTS | CONVERSIONS => Some(format!(
                "topic {name} has {found} partitions, and the archive reads {partitions}: copy its records, delete \
                 it, and a node recreates it"
            )),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The faults of the raw topic with these settings, and whether each stops a start.
    fn faults(copies: usize, live_brokers: usize, settings: Option<&[(&str, &str)]>) -> Vec<(String, bool)> {
        let owned = |pairs: &[(&str, &str)]| pairs.iter().map(|(k, v)| ((*k).to_owned(), (*v).to_owned())).collect();
        let (settings, found) = (settings.map(owned), FoundTopic { copies: vec![copies; 16], rights: None });
        let settings = settings.as_ref();
        let facts =
            TopicFacts { name: "raw", found: &found, settings, live_brokers, bootstrap: "k:1", replication: None };
        let [raw, ..] = all(Partitioner::new(1), None);
        raw.faults(&facts).into_iter().map(|fault| (fault.text, fault.stops_start)).collect()
    }

    #[test]
    fn what_endangers_clicks_is_reported_and_a_node_that_started_before_still_starts() {
        assert_eq!(faults(1, 1, Some(&[(IN_SYNC, "1"), (UNCLEAN_ELECTION, "false")])), []);
        assert_eq!(faults(3, 3, Some(&[(IN_SYNC, "2"), (UNCLEAN_ELECTION, "false")])), []);
        for (found, names) in [
            (faults(1, 3, Some(&[])), "one replica on 3 brokers"),
            (faults(3, 3, Some(&[(IN_SYNC, "1")])), "--add-config min.insync.replicas=2"),
            (faults(3, 3, Some(&[(UNCLEAN_ELECTION, "true")])), "--add-config unclean.leader.election.enable=false"),
            (faults(3, 3, None), "--operation DescribeConfigs --topic raw"),
        ] {
            assert!(matches!(&found[..], [(text, false)] if text.contains(names)), "{found:?}");
        }
    }
}
