//! How much of its traffic a campaign takes, so that its budget lasts for its whole time.
//!
//! The pacer estimates what the campaign would spend if everything were served. Then it serves the part that brings the
//! spend back to the plan within ten minutes, but never in a rush. So it need not feel its way to the right part.

use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::money::Micros;
use serde::{Deserialize, Serialize};

use crate::day_plan::PacePlan;

const MILLION: i128 = 1_000_000;
/// A step is at least this long, because a shorter one sees few clicks.
const STEP_MS: u64 = 60_000;
/// The spend is back at the plan after this time. A shorter one moves the throttle more.
const RETURN_MS: u64 = 10 * STEP_MS;
/// After an outage a campaign spends at most so many times as fast as planned.
const RUSH_MAX: Micros = 2;
/// Each step counts as one part of so many in the estimate.
const MEMORY_STEPS: i128 = 64;
/// More steps than it takes from the smallest part to everything.
const STEPS_MAX: u64 = 32;
/// Nothing is known of a new campaign, so it begins with one impression of a hundred. The part may double with each
/// step.
const FIRST_SERVE_PPM: u32 = 10_000;

/// Replicas keep it with the campaign's spend, so that all nodes serve the same part.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pacer {
    /// Impressions to serve of a million.
    serve_ppm: u32,
    /// What the campaign would spend in a step if everything were served.
    demand_micros: Micros,
    /// The time and the spend at the last step.
    last: (UnixMillis, Micros),
}

impl Default for Pacer {
    fn default() -> Self {
        Pacer::begin(0, 0)
    }
}

impl Pacer {
    /// The campaign is paced from this time on. What it has spent before says nothing about its demand.
    pub fn begin(now_ms: UnixMillis, spend_micros: Micros) -> Pacer {
        Pacer { serve_ppm: FIRST_SERVE_PPM, demand_micros: 0, last: (now_ms, spend_micros) }
    }

    /// Begins again if the last step was taken by a clock that was ahead.
    pub fn rewind(&mut self, now_ms: UnixMillis, spend_micros: Micros) {
        if self.last.0 > now_ms {
            *self = Pacer::begin(now_ms, spend_micros);
        }
    }

    /// How many of a million impressions to serve. Call [`Pacer::observe`] first.
    pub fn serve_ppm(&self) -> u32 {
        self.serve_ppm
    }

    /// Whether [`Pacer::observe`] would change anything, unless a new plan has begun.
    pub fn is_due(&self, now_ms: UnixMillis) -> bool {
        now_ms.saturating_sub(self.last.0) >= STEP_MS
    }

    /// `spend_micros`: what was spent of the plan's budget so far. Call it as often as you like.
    pub fn observe(&mut self, plan: &PacePlan, now_ms: UnixMillis, spend_micros: Micros) {
        let (last_ms, before_micros) = self.last;
        // Another plan has begun, such as that of a new day. The demand stays what it was.
        let is_new_plan = spend_micros < before_micros;
        let passed_ms = plan.shown_ms(last_ms, now_ms);
        let steps = passed_ms / STEP_MS;
        if steps == 0 && !is_new_plan {
            return;
        }
        self.last = (now_ms, spend_micros);
        // At the end of a budget single clicks may no longer fit into it, which says nothing about the demand.
        let is_open = plan.budget_micros.saturating_sub(before_micros) > plan.budget_micros / 100;
        let spent_micros = i128::from(spend_micros) - i128::from(before_micros);
        // A campaign without clicks is looked at less often, and gets all the steps that have passed.
        for _ in 0..steps.clamp(1, STEPS_MAX) {
            if !is_new_plan && is_open {
                self.estimate(spent_micros * i128::from(STEP_MS) / i128::from(passed_ms));
            }
            self.aim(plan, now_ms, spend_micros);
        }
    }

    fn estimate(&mut self, spent_in_step: i128) {
        let seen = spent_in_step * MILLION / i128::from(self.serve_ppm);
        let known = i128::from(self.demand_micros);
        let estimate = if known == 0 { seen } else { known + (seen - known) / MEMORY_STEPS };
        self.demand_micros = Micros::try_from(estimate).unwrap_or(Micros::MAX);
    }

    fn aim(&mut self, plan: &PacePlan, now_ms: UnixMillis, spend_micros: Micros) {
        let back_at_ms = now_ms.saturating_add(RETURN_MS);
        let planned_micros = plan.planned_micros(back_at_ms);
        let usual_micros = planned_micros.saturating_sub(plan.planned_micros(now_ms));
        let wanted_micros = planned_micros.saturating_sub(spend_micros).clamp(0, usual_micros.saturating_mul(RUSH_MAX));
        let wanted_micros = i128::from(wanted_micros);
        let within_ms = plan.shown_ms(now_ms, back_at_ms).max(STEP_MS);
        let wanted_in_step = wanted_micros * i128::from(STEP_MS) / i128::from(within_ms);
        let part = (wanted_in_step * MILLION / i128::from(self.demand_micros.max(1))).clamp(1, MILLION);
        self.serve_ppm = u32::try_from(part).unwrap_or(1).min(self.serve_ppm.saturating_mul(2));
        assert!((1..=1_000_000).contains(&self.serve_ppm), "a part of the impressions is served, or all of them");
    }
}

#[cfg(test)]
mod tests {
    use clicktally_proto::event_time::DAY_MS;
    use proptest::prelude::*;

    use super::*;

    /// Spends what is served, minute by minute, and never more than the budget. Returns the spend of each minute's end.
    fn day(pacer: &mut Pacer, budget_micros: Micros, day: u64, demand: impl Fn(u64) -> i64) -> Vec<Micros> {
        let plan = PacePlan::even(budget_micros, day * DAY_MS, (day + 1) * DAY_MS);
        let mut spend = 0;
        let minute = |minute: u64| {
            pacer.observe(&plan, plan.begins_ms + minute * STEP_MS, spend);
            let served = i128::from(demand(minute)) * i128::from(pacer.serve_ppm()) / MILLION;
            spend = budget_micros.min(spend + i64::try_from(served).unwrap());
            spend
        };
        (0..1_440).map(minute).collect()
    }

    /// The largest distance from an even spend, in percent of the budget.
    fn distance(spends: &[Micros], budget: Micros) -> i64 {
        let planned = |minute: usize| budget * i64::try_from(minute + 1).unwrap() / 1_440;
        spends.iter().enumerate().map(|(minute, spend)| (spend - planned(minute)).abs() * 100 / budget).max().unwrap()
    }

    const BUDGET: Micros = 1_000_000_000;

    #[test]
    fn a_budget_lasts_for_the_day_and_is_used() {
        let mut pacer = Pacer::default();
        // A hundred times the budget on offer, more of it in the evening.
        let demand = |minute| 100 * BUDGET / 1_440 * i64::try_from(500 + minute).unwrap() / 1_220;
        for number in 0..3 {
            let spends = day(&mut pacer, BUDGET, number, demand);
            assert!(spends[1_438] < BUDGET, "it lasts to the last minute");
            assert!(spends[1_439] > BUDGET * 98 / 100, "{}", spends[1_439]);
            assert!(distance(&spends, BUDGET) <= 3, "{}", distance(&spends, BUDGET));
        }
    }

    #[test]
    fn a_viral_hour_and_an_outage_are_made_up_for() {
        let mut pacer = Pacer::default();
        day(&mut pacer, BUDGET, 0, |_| 10 * BUDGET / 1_440);
        let demand = |minute| match minute {
            300..360 => 100 * BUDGET / 1_440,
            700..760 => 0,
            _ => 10 * BUDGET / 1_440,
        };
        let spends = day(&mut pacer, BUDGET, 1, demand);
        assert!(spends[1_439] > BUDGET * 98 / 100 && spends[1_420] < BUDGET, "{}", spends[1_439]);
    }

    #[test]
    fn a_campaign_with_little_traffic_takes_all_of_it() {
        let mut pacer = Pacer::default();
        let spends = day(&mut pacer, BUDGET, 0, |_| BUDGET / 2_880);
        assert_eq!(pacer.serve_ppm(), 1_000_000);
        assert!(spends[1_439] > BUDGET * 48 / 100);
    }

    #[test]
    fn a_campaign_without_clicks_is_served_more_and_more() {
        let plan = PacePlan::even(BUDGET, 0, DAY_MS);
        let mut pacer = Pacer::default();
        assert!(!pacer.is_due(STEP_MS - 1) && pacer.is_due(STEP_MS));
        let mut looked_at_once = pacer;
        (1..=5).for_each(|minute| pacer.observe(&plan, minute * STEP_MS, 0));
        looked_at_once.observe(&plan, 5 * STEP_MS, 0);
        assert_eq!((pacer.serve_ppm(), looked_at_once), (FIRST_SERVE_PPM << 5, pacer));
        pacer.observe(&plan, 60 * STEP_MS, 0);
        assert_eq!(pacer.serve_ppm(), 1_000_000);
    }

    proptest! {
        #[test]
        fn no_facts_are_too_strange(
            budget_micros in any::<i64>(), begins_ms in any::<u64>(), ends_ms in any::<u64>(),
            seen in proptest::collection::vec((any::<u64>(), any::<i64>()), 1..20),
        ) {
            let plan = PacePlan::even(budget_micros, begins_ms, ends_ms);
            let mut pacer = Pacer::default();
            for (now_ms, spend_micros) in seen {
                pacer.observe(&plan, now_ms, spend_micros);
                prop_assert!((1..=1_000_000).contains(&pacer.serve_ppm()));
            }
        }
    }
}
