//! How long an archived topic keeps its records, and when its brokers may delete them. Pure.
//!
//! A broker deletes by `retention.ms`, whatever was archived. So the nodes take that setting over: it is -1, except
//! while they know that the archive has every record. They note the topic's *period* in `delete.retention.ms`, which
//! Kafka uses only for compacted topics. So every process finds the same period, without PostgreSQL and after a restore.
//!
//! The values that the nodes write end in [`MARK_MS`]. Any other `retention.ms` is the operator's, and becomes the period.

use clicktally_proto::event_time::DAY_MS;

use crate::direct::Settings;

pub(crate) const RETENTION: &str = "retention.ms";
const NOTED_PERIOD: &str = "delete.retention.ms";
const MARK_MS: u64 = 417;
/// A click may be repeated for a week.
pub(crate) const PERIOD_MS_MIN: u64 = 7 * DAY_MS;
const PERIOD_MS_MAX: u64 = 36_500 * DAY_MS;

/// What one node does with the retention of the archived topics.
#[derive(Debug, Clone, Copy, Default)]
pub struct RetentionTurn {
    pub step: RetentionStep,
    /// No release runs or returns that relies on the brokers to delete. Until then, a topic is taken over only by
    /// `[log] kept_days`, which that release follows too.
    pub is_finalized: bool,
    /// No other node can ask for a longer period, so `[log] kept_days` may also shorten it.
    pub is_only_node: bool,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum RetentionStep {
    /// The brokers delete nothing.
    #[default]
    Hold,
    /// Another node decides when the brokers delete. This node only lengthens the period to its own.
    Follow,
    /// The archive has every record. The brokers delete what is older than the period plus `extra_ms`.
    Delete { extra_ms: i64 },
}

fn millis(settings: &Settings, key: &str) -> Option<u64> {
    settings.get(key)?.parse().ok()
}

fn is_marked(ms: u64) -> bool {
    ms % 1_000 == MARK_MS
}

fn marked(ms: u64) -> String {
    (ms.next_multiple_of(1_000) + MARK_MS).to_string()
}

fn noted_ms(settings: &Settings) -> Option<u64> {
    millis(settings, NOTED_PERIOD).filter(|ms| is_marked(*ms)).map(|ms| ms - MARK_MS)
}

/// The topic's period, which `asked_ms` can only lengthen. `None`: it has no limit.
pub(crate) fn period_ms(settings: &Settings, asked_ms: Option<u64>) -> Option<u64> {
    let of_operator = millis(settings, RETENTION).filter(|ms| !is_marked(*ms));
    of_operator.filter(|ms| *ms >= PERIOD_MS_MIN).or(noted_ms(settings)).or(of_operator).max(asked_ms)
}

impl RetentionTurn {
    /// The topic's period, and the settings to change. `None`: the topic is left as it is.
    pub(crate) fn plan(self, settings: &Settings, asked_ms: Option<u64>) -> Option<(u64, Vec<(&'static str, String)>)> {
        let noted_ms = noted_ms(settings);
        let acts = match self.step {
            RetentionStep::Follow => asked_ms > noted_ms,
            _ => self.is_finalized || asked_ms.or(noted_ms).is_some(),
        };
        let period_ms = asked_ms.filter(|_| self.is_only_node).or(period_ms(settings, asked_ms));
        let period_ms = period_ms.filter(|_| acts)?.clamp(PERIOD_MS_MIN, PERIOD_MS_MAX);
        let retention = match self.step {
            RetentionStep::Delete { extra_ms } => marked(period_ms.saturating_add_signed(extra_ms)),
            RetentionStep::Hold | RetentionStep::Follow => "-1".to_owned(),
        };
        let mut changes = vec![(RETENTION, retention), (NOTED_PERIOD, marked(period_ms))];
        changes.retain(|(key, value)| settings.get(*key) != Some(value));
        Some((period_ms, changes))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const STARTING: RetentionTurn =
        RetentionTurn { step: RetentionStep::Hold, is_finalized: false, is_only_node: false };
    const HOLDING: RetentionTurn = RetentionTurn { is_finalized: true, ..STARTING };
    const FOLLOWING: RetentionTurn = RetentionTurn { step: RetentionStep::Follow, ..HOLDING };
    const DELETING: RetentionTurn = RetentionTurn { step: RetentionStep::Delete { extra_ms: -1_000 }, ..HOLDING };

    fn topic(retention: impl ToString) -> Settings {
        Settings::from([(RETENTION.into(), retention.to_string()), (NOTED_PERIOD.into(), (9 * DAY_MS).to_string())])
    }

    /// Returns `retention.ms` after the turn, and the period in days.
    fn take(topic: &mut Settings, turn: RetentionTurn, asked_days: Option<u64>) -> (Option<u64>, Option<u64>) {
        let changes = turn.plan(topic, asked_days.map(|days| days * DAY_MS)).unwrap_or_default().1;
        topic.extend(changes.into_iter().map(|(key, value)| (key.to_owned(), value)));
        (millis(topic, RETENTION), period_ms(topic, None).map(|ms| ms / DAY_MS))
    }

    #[test]
    fn a_topic_is_taken_over_with_its_retention_once_the_upgrade_is_final() {
        let mut month = topic(30 * DAY_MS);
        assert_eq!(take(&mut month, STARTING, None), (Some(30 * DAY_MS), Some(30)));
        assert_eq!(take(&mut month, HOLDING, None), (None, Some(30)));
        assert_eq!(take(&mut month, DELETING, None), (Some(30 * DAY_MS - 1_000 + MARK_MS), Some(30)));
        assert_eq!(take(&mut month, STARTING, None), (None, Some(30)), "a restart ends the deletion");
        assert_eq!(HOLDING.plan(&month, None), Some((30 * DAY_MS, Vec::new())));
    }

    #[test]
    fn a_topic_without_a_limit_gets_one_only_by_the_setting() {
        assert_eq!(take(&mut topic(-1), DELETING, None), (None, None));
        assert_eq!(take(&mut topic(-1), STARTING, Some(8)), (None, Some(8)));
        assert_eq!(take(&mut topic(i64::MAX), HOLDING, None), (None, Some(36_500)));
    }

    #[test]
    fn the_longest_period_wins_unless_the_node_is_alone() {
        let mut shared = topic(14 * DAY_MS);
        let alone = RetentionTurn { is_only_node: true, ..HOLDING };
        assert_eq!(take(&mut shared, HOLDING, Some(7)), (None, Some(14)));
        assert_eq!(take(&mut shared, FOLLOWING, Some(30)), (None, Some(30)));
        let deleting = take(&mut shared, DELETING, Some(7));
        assert!(deleting.0 > Some(29 * DAY_MS));
        assert_eq!(take(&mut shared, FOLLOWING, Some(30)), deleting);
        assert_eq!(take(&mut shared, alone, Some(7)), (None, Some(7)));
    }

    #[test]
    fn an_operators_retention_becomes_the_period_unless_it_is_below_a_week() {
        let mut shared = topic(30 * DAY_MS);
        take(&mut shared, HOLDING, None);
        for (set_days, period_days) in [(1, 30), (8, 8), (60, 60)] {
            shared.insert(RETENTION.into(), (set_days * DAY_MS).to_string());
            assert_eq!(take(&mut shared, HOLDING, None), (None, Some(period_days)));
        }
    }
}
