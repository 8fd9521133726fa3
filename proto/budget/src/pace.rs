//! Pacing: the share of its traffic that a campaign serves, so that its budget lasts for the whole planned period.
//!
//! The pacer estimates the demand: what the campaign would spend if every impression were served. It then serves the
//! share that brings the spend back to the plan within ten minutes, with a cap on the catch-up rate. The share is
//! computed directly, so the pacer need not converge by trial and error.

use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::money::Micros;
use serde::{Deserialize, Serialize};

use crate::day_plan::PacePlan;

const MILLION: i128 = 1_000_000;
/// Minimum interval between two updates of the pacer. A shorter step would contain too few clicks for an estimate.
const STEP_MS: u64 = 60_000;
/// Time within which the pacer brings the spend back to the plan. A shorter time would make the share fluctuate more.
const RETURN_MS: u64 = 10 * STEP_MS;
/// Cap on the catch-up rate after an outage, as a multiple of the planned rate.
const RUSH_MAX: Micros = 2;
/// Smoothing of the demand estimate, an exponential moving average: each step has the weight `1 / MEMORY_STEPS`.
const MEMORY_STEPS: i128 = 64;
/// Maximum number of missed steps that one call replays. The share doubles from its minimum to 100 % in fewer steps.
const STEPS_MAX: u64 = 32;
/// Initial share: 1 % of the impressions, because a new campaign's demand is unknown. The share may double with each
/// step.
const FIRST_SERVE_PPM: u32 = 10_000;

/// Pacing state of one campaign. It is replicated with the campaign's spend, so that all nodes serve the same share.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pacer {
    /// Share of the impressions to serve, in parts per million.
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
    /// Starts pacing at `now_ms`. Earlier spend is only a baseline, and is not used to estimate demand.
    pub fn begin(now_ms: UnixMillis, spend_micros: Micros) -> Pacer {
        Pacer { serve_ppm: FIRST_SERVE_PPM, demand_micros: 0, last: (now_ms, spend_micros) }
    }

    /// Restarts pacing if the last step is dated in the future, because a clock was ahead.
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

    /// Updates the demand estimate and the share. `spend_micros` is the spend against the plan's budget so far. Extra
    /// calls within a step change nothing.
    pub fn observe(&mut self, plan: &PacePlan, now_ms: UnixMillis, spend_micros: Micros) {
        let (last_ms, before_micros) = self.last;
        // A lower spend means that a new plan has begun, such as a new day's. The demand estimate is kept.
        let is_new_plan = spend_micros < before_micros;
        let passed_ms = plan.shown_ms(last_ms, now_ms);
        let steps = passed_ms / STEP_MS;
        if steps == 0 && !is_new_plan {
            return;
        }
        self.last = (now_ms, spend_micros);
        // In the last 1 % of a budget, whole clicks may no longer fit. The spend then understates demand, so it is not
        // used for the estimate.
        let is_open = plan.budget_micros.saturating_sub(before_micros) > plan.budget_micros / 100;
        let spent_micros = i128::from(spend_micros) - i128::from(before_micros);
        // A campaign without clicks is observed less often, so replay the steps that it has missed.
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
