//! Measured times in two numbers.

use crate::figures::duration;
use crate::record::RecoveryGoal;

/// Both are times that were measured, never means between two.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Percentiles {
    pub median_ms: u64,
    /// With fewer than 100 times, the longest.
    pub p99_ms: u64,
}

impl Percentiles {
    /// `None` without a time.
    pub fn of(times_ms: &[u64]) -> Option<Percentiles> {
        let mut sorted = times_ms.to_vec();
        sorted.sort_unstable();
        // The smallest time that so many per cent of the times do not exceed.
        let at = |percent: usize| sorted.get((sorted.len() * percent).div_ceil(100).saturating_sub(1)).copied();
        Some(Percentiles { median_ms: at(50)?, p99_ms: at(99)? })
    }

    /// The goal for the median, if there is one, and the goal for the 99th percentile.
    pub(crate) fn against(&self, goal: &RecoveryGoal) -> impl Iterator<Item = Comparison> + use<> {
        let median =
            goal.median_goal_ms.map(|goal_ms| Comparison { figure: "median", measured_ms: self.median_ms, goal_ms });
        median.into_iter().chain([Comparison { figure: "p99", measured_ms: self.p99_ms, goal_ms: goal.p99_goal_ms }])
    }

    pub fn meet(&self, goal: &RecoveryGoal) -> bool {
        self.against(goal).all(|comparison| comparison.is_met())
    }
}

/// One measured figure and its goal. Every form of the report shows all of them.
pub(crate) struct Comparison {
    pub(crate) figure: &'static str,
    pub(crate) measured_ms: u64,
    pub(crate) goal_ms: u64,
}

impl Comparison {
    pub(crate) fn is_met(&self) -> bool {
        self.measured_ms <= self.goal_ms
    }

    pub(crate) fn verdict(&self) -> &'static str {
        if self.is_met() { "met" } else { "MISSED" }
    }

    /// Such as `2 s median`.
    pub(crate) fn goal(&self) -> String {
        format!("{} {}", duration(self.goal_ms), self.figure)
    }
}
