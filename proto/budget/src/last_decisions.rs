//! The last decisions about a campaign, for people who ask why it is not shown.

use clicktally_proto::event_time::UnixMillis;

use crate::answer::{BudgetAnswer, BudgetDecision};

/// Number of decisions kept per campaign. It is small, because a node may track a million campaigns.
const KEPT: usize = 4;

/// A decision that held for a while, with one reason.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LastDecision {
    /// Start of the period in which the reason has not changed.
    pub since_ms: UnixMillis,
    pub decision: BudgetDecision,
    pub reason: &'static str,
}

#[derive(Debug, Clone, Default)]
pub struct LastDecisions {
    /// Newest first.
    kept: [Option<LastDecision>; KEPT],
}

impl LastDecisions {
    pub fn note(&mut self, answer: &BudgetAnswer, now_ms: UnixMillis) {
        let BudgetAnswer { decision, reason, .. } = *answer;
        match &mut self.kept[0] {
            // A throttle's share changes constantly, so only a new reason adds an entry.
            Some(last) if last.reason == reason => last.decision = decision,
            _ => {
                self.kept.rotate_right(1);
                self.kept[0] = Some(LastDecision { since_ms: now_ms, decision, reason });
            }
        }
    }

    pub fn newest_first(&self) -> impl Iterator<Item = LastDecision> + '_ {
        self.kept.iter().flatten().copied()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fail_closed::{LaneFailure, close};

    #[test]
    fn a_decision_is_kept_until_four_others_came_after_it() {
        let mut last = LastDecisions::default();
        let answer = |reason| BudgetAnswer { reason, ..close(7, LaneFailure::Timeout, 0) };
        let reasons = ["a", "a", "b", "c", "d", "e", "e"];
        (0..).zip(reasons).for_each(|(at_ms, reason)| last.note(&answer(reason), at_ms));
        let kept: Vec<_> = last.newest_first().map(|decision| (decision.reason, decision.since_ms)).collect();
        assert_eq!(kept, [("e", 5), ("d", 4), ("c", 3), ("b", 2)]);
    }
}
