//! What an ad server may serve under a cached budget answer.

use std::time::Duration;

use clicktally_proto::fault::is_broken;

use crate::answer::BudgetDecision;

/// Maximum share that is served while no node is reachable. It is half, so that the tolerance outlasts the grace
/// period, which was computed for the full rate.
const UNREACHED_SERVE_PERMILLE: u16 = 500;

/// A budget answer in an ad server's cache. Times are from the monotonic clock of the ad server's process.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct KeptAnswer {
    pub decision: BudgetDecision,
    /// When the request was sent. The node decided later, so the cached answer never outlives the node's own expiry.
    pub asked_at: Duration,
    pub valid_for: Duration,
    /// How long after expiry a reduced share may be served if no node can be reached.
    pub grace: Duration,
}

impl KeptAnswer {
    /// Decides after an ad server has sent a budget check. `fresh` is the new answer, if a node replied in time. `last`
    /// is the previous answer.
    pub fn decide(last: Option<KeptAnswer>, fresh: Option<KeptAnswer>, now: Duration) -> BudgetDecision {
        let unasked = if is_broken("unasked-is-served") { BudgetDecision::Serve } else { BudgetDecision::Pause };
        match fresh {
            // The fresh answer may have expired in transit.
            Some(fresh) => fresh.holds_at(now).unwrap_or(BudgetDecision::Pause),
            None => last.map_or(unasked, |last| last.unreached_at(now)),
        }
    }

    /// Returns the cached decision, or `None` if it has expired and the caller must check again.
    pub fn holds_at(&self, now: Duration) -> Option<BudgetDecision> {
        (self.age(now) < self.valid_for).then_some(self.decision)
    }

    /// The decision if no node answers.
    pub fn unreached_at(&self, now: Duration) -> BudgetDecision {
        if let Some(decision) = self.holds_at(now) {
            return decision;
        }
        if is_broken("ad-server-opens-alone") {
            return self.decision;
        }
        let is_over = self.age(now) >= self.valid_for.saturating_add(self.grace);
        let is_over = is_over && !is_broken("tolerance-never-ends");
        let serve_permille = self.decision.serve_permille().min(UNREACHED_SERVE_PERMILLE);
        BudgetDecision::of_permille(if is_over { 0 } else { serve_permille.into() })
    }

    fn age(&self, now: Duration) -> Duration {
        now.saturating_sub(self.asked_at)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const S: Duration = Duration::from_secs(1);

    #[test]
    fn an_answer_ends_then_allows_a_part_and_then_nothing() {
        let kept = |decision, grace| KeptAnswer { decision, asked_at: 10 * S, valid_for: S, grace };
        let serve = kept(BudgetDecision::Serve, 2 * S);
        let end = 11 * S;
        let just_before = end - Duration::from_nanos(1);
        assert_eq!([serve.holds_at(just_before), serve.holds_at(end)], [Some(BudgetDecision::Serve), None]);
        let half = BudgetDecision::Throttle { serve_permille: 500 };
        assert_eq!([just_before, end, 12 * S].map(|now| serve.unreached_at(now)), [BudgetDecision::Serve, half, half]);
        assert_eq!(serve.unreached_at(13 * S), BudgetDecision::Pause);
        assert_eq!(kept(BudgetDecision::Serve, Duration::ZERO).unreached_at(end), BudgetDecision::Pause);
        assert_eq!(kept(BudgetDecision::Pause, 2 * S).unreached_at(end), BudgetDecision::Pause);
        let few = BudgetDecision::Throttle { serve_permille: 7 };
        assert_eq!(kept(few, 2 * S).unreached_at(end), few);
    }

    #[test]
    fn an_ad_server_that_hears_nothing_goes_by_the_last_answer_or_pauses() {
        let answer = |valid_for| KeptAnswer {
            decision: BudgetDecision::Serve,
            asked_at: 10 * S,
            valid_for,
            grace: Duration::ZERO,
        };
        let decide = |last, fresh| KeptAnswer::decide(last, fresh, 11 * S);
        assert_eq!(decide(None, Some(answer(2 * S))), BudgetDecision::Serve);
        assert_eq!(decide(Some(answer(2 * S)), Some(answer(S))), BudgetDecision::Pause, "it ended on its way");
        assert_eq!(decide(Some(answer(2 * S)), None), BudgetDecision::Serve);
        assert_eq!(decide(None, None), BudgetDecision::Pause);
    }
}
