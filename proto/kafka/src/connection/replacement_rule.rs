//! Decides when a client of the client library is replaced. Pure.
//!
//! After a broker stood still, a client may keep having seen a partition without a leader (librdkafka 5430). It then
//! never reaches that partition again, but all others. A broker that has just restarted may also answer with an empty
//! list of brokers, after which a client knows none and never asks again (librdkafka 5301). No error tells these from a
//! broker that is down, so the rule goes by silence: a partition was asked, and has answered nothing since.
//!
//! A new client is no cure for a broker that is down. So the silence that it takes grows with each replacement, up to a
//! limit that still ends soon after the broker's return.

use std::collections::BTreeMap;
use std::time::Duration;

/// The first silence that a client is replaced for. Brokers elect another leader in less.
pub(super) const SILENCE_MIN: Duration = Duration::from_secs(5);
/// The longest one. A client that was made just before the broker's return may be stuck as well.
const SILENCE_MAX: Duration = Duration::from_secs(15);
/// After this long without a replacement, the next one takes [`SILENCE_MIN`] again. Also, a question that comes this
/// long after the last unanswered one begins a silence of its own.
const CALM: Duration = Duration::from_secs(60);
const _: () = assert!(SILENCE_MIN.as_secs() < SILENCE_MAX.as_secs() && SILENCE_MAX.as_secs() < CALM.as_secs());

/// What a question is for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Destination {
    /// Any broker, for metadata. Also the leaders of several partitions.
    Cluster,
    /// A negative number: the client has not decided on the partition yet.
    Partition(&'static str, i32),
}

/// All times are monotonic.
#[derive(Debug)]
pub(super) struct ReplacementRule {
    silent: BTreeMap<Destination, Silence>,
    /// The silence that the next replacement takes.
    patience: Duration,
    replaced_at: Option<Duration>,
}

#[derive(Debug)]
struct Silence {
    /// When the first unanswered question was asked.
    since: Duration,
    /// When the last one was given up.
    last: Duration,
}

impl Default for ReplacementRule {
    fn default() -> ReplacementRule {
        ReplacementRule { silent: BTreeMap::new(), patience: SILENCE_MIN, replaced_at: None }
    }
}

impl ReplacementRule {
    pub(super) fn answered(&mut self, destination: Destination) {
        self.silent.remove(&destination);
    }

    /// Nothing came of a question that was given up `now`. Returns whether the client must be replaced. If so, the rule
    /// begins anew with its successor.
    pub(super) fn unanswered(&mut self, destination: Destination, asked_at: Duration, now: Duration) -> bool {
        let silence = self.silent.entry(destination).or_insert(Silence { since: asked_at, last: now });
        if asked_at.saturating_sub(silence.last) > CALM {
            silence.since = asked_at;
        }
        silence.last = now;
        let silent_for = now.saturating_sub(silence.since);
        if self.replaced_at.is_none_or(|at| now.saturating_sub(at) > CALM) {
            self.patience = SILENCE_MIN;
        }
        let is_stuck = silent_for >= self.patience;
        if is_stuck {
            self.replaced(now);
        }
        is_stuck
    }

    pub(super) fn replaced(&mut self, now: Duration) {
        self.silent.clear();
        self.patience = (self.patience * 2).min(SILENCE_MAX);
        self.replaced_at = Some(now);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const STUCK: Destination = Destination::Partition("topic", 1);
    const FINE: Destination = Destination::Partition("topic", 2);

    fn secs(secs: u64) -> Duration {
        Duration::from_secs(secs)
    }

    /// Asks each second from `from` to `to`, and gets no answer within that second. Returns when clients were replaced.
    fn ask_in_vain(rule: &mut ReplacementRule, from: u64, to: u64) -> Vec<u64> {
        (from..to).filter(|&now| rule.unanswered(STUCK, secs(now), secs(now + 1))).map(|now| now + 1).collect()
    }

    #[test]
    fn one_silent_partition_is_enough_though_all_others_answer() {
        let mut rule = ReplacementRule::default();
        for now in 0..4 {
            assert!(!rule.unanswered(STUCK, secs(now), secs(now + 1)));
            rule.answered(FINE);
        }
        assert!(rule.unanswered(STUCK, secs(4), secs(5)));
    }

    #[test]
    fn an_answer_ends_the_silence() {
        let mut rule = ReplacementRule::default();
        for round in 0..100 {
            assert!(ask_in_vain(&mut rule, round * 4, round * 4 + 4).is_empty());
            rule.answered(STUCK);
        }
    }

    #[test]
    fn one_question_that_waited_long_is_enough() {
        assert!(ReplacementRule::default().unanswered(STUCK, secs(0), SILENCE_MIN));
    }

    #[test]
    fn a_broker_that_is_down_costs_a_client_every_fifteen_seconds_and_no_more() {
        let mut rule = ReplacementRule::default();
        assert_eq!(ask_in_vain(&mut rule, 0, 61), [5, 15, 30, 45, 60]);
        let an_hour = ask_in_vain(&mut rule, 61, 3_661).len();
        assert!(an_hour <= 240, "{an_hour} clients in an hour");
        // It came back, and stands still again much later.
        rule.answered(STUCK);
        assert_eq!(ask_in_vain(&mut rule, 10_000, 10_006), [10_005]);
    }

    #[test]
    fn a_failure_now_and_then_is_no_silence() {
        let mut rule = ReplacementRule::default();
        assert!((0..100).all(|hour| !rule.unanswered(STUCK, secs(hour * 3_600), secs(hour * 3_600 + 1))));
    }
}
