//! Which events follow from a campaign's last announced condition and its present facts. Pure.
//!
//! The facts are durable: spend, budgets, state and flight. Leases, pacing and the age of a replica cause no event.

use clicktally_proto::delivery::{CampaignState, LocalDay};
use clicktally_proto::money::{Micros, WITHHELD_PARTS, smaller_budget};
use serde::{Deserialize, Serialize};

/// Credits for invalid clicks lower a level only once the spend is a 50th of the budget below its threshold.
const MARGIN_PARTS: Micros = 50;

#[derive(Debug, Clone, Copy)]
pub(super) struct Budget {
    pub(super) amount_micros: Micros,
    pub(super) spend_micros: Micros,
    /// The default for a total budget.
    pub(super) day: LocalDay,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Facts {
    pub(super) state: CampaignState,
    /// Before its flight or after it.
    pub(super) is_outside_flight: bool,
    /// Its flight ended too long ago for that to be news, as when an earlier release did not announce it.
    pub(super) is_long_over: bool,
    /// Within its flight and its hours.
    pub(super) is_scheduled: bool,
    pub(super) price_micros: Micros,
    pub(super) total: Budget,
    pub(super) daily: Option<Budget>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Period {
    Total,
    Daily,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Event {
    NearlySpent(Period),
    Spent(Period),
    Paused,
    Serving,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Level {
    NearlySpent,
    Spent,
}

/// A level, and the budget that has reached it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
struct Reached {
    level: Level,
    amount_micros: Micros,
    day: LocalDay,
}

/// PostgreSQL stores it as JSON, so no field is renamed. It does not change with each click.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Condition {
    is_paused: bool,
    /// Paused, and not archived. Release 0.2.0 stored only `is_paused`, which is also true for an archived campaign.
    may_resume: bool,
    is_outside_flight: bool,
    /// Paused, outside its flight or spent, and not announced as serving since.
    is_stopped: bool,
    total: Option<Reached>,
    daily: Option<Reached>,
}

impl Condition {
    /// The same facts again give the same condition, and no event.
    pub(super) fn next(self, facts: &Facts, nearly_spent_percent: u8) -> (Condition, Vec<Event>) {
        let total = facts.reached(facts.total, self.total, nearly_spent_percent);
        let daily = facts.daily.and_then(|budget| facts.reached(budget, self.daily, nearly_spent_percent));
        let is_spent = [total, daily].into_iter().flatten().any(|reached| reached.level == Level::Spent);
        let Facts { state, is_outside_flight, .. } = *facts;
        let (is_paused, is_archived) = (state != CampaignState::Active, state == CampaignState::Archived);
        let is_stopped = is_paused || is_outside_flight || is_spent || (self.is_stopped && !facts.is_scheduled);
        let has_stopped = is_paused && !self.is_paused
            || is_archived && self.may_resume
            || is_outside_flight && !self.is_outside_flight && !is_archived && !facts.is_long_over;
        let events = [
            (self.is_stopped && !is_stopped).then_some(Event::Serving),
            budget_event(Period::Total, facts.total, self.total, total),
            facts.daily.and_then(|budget| budget_event(Period::Daily, budget, self.daily, daily)),
            has_stopped.then_some(Event::Paused),
        ];
        let may_resume = is_paused && !is_archived;
        (
            Condition { is_paused, may_resume, is_outside_flight, is_stopped, total, daily },
            events.into_iter().flatten().collect(),
        )
    }
}

impl Reached {
    /// A raise or a new day begins a new budget.
    fn applies_to(self, budget: Budget) -> bool {
        self.day == budget.day && self.amount_micros >= budget.amount_micros
    }
}

impl Facts {
    fn reached(&self, budget: Budget, before: Option<Reached>, nearly_spent_percent: u8) -> Option<Reached> {
        let Budget { amount_micros, spend_micros, day } = budget;
        let daily_micros = self.daily.map(|daily| daily.amount_micros);
        let withheld_micros = smaller_budget(self.total.amount_micros, daily_micros) / WITHHELD_PARTS;
        let level_at = |spend_micros: Micros| {
            if amount_micros.saturating_sub(spend_micros) < self.price_micros.max(withheld_micros).max(1) {
                return Some(Level::Spent);
            }
            let threshold = i128::from(amount_micros) * i128::from(nearly_spent_percent);
            (i128::from(spend_micros) * 100 >= threshold).then_some(Level::NearlySpent)
        };
        let announced = before.filter(|before| before.applies_to(budget)).map(|before| before.level);
        let kept = announced.min(level_at(spend_micros.saturating_add(amount_micros / MARGIN_PARTS)));
        level_at(spend_micros).max(kept).map(|level| Reached { level, amount_micros, day })
    }
}

fn budget_event(period: Period, budget: Budget, before: Option<Reached>, now: Option<Reached>) -> Option<Event> {
    // A daily budget that pays for no click is announced once, and not every day.
    let announced = before.filter(|before| before.applies_to(budget) || budget.spend_micros == 0);
    let level = now?.level;
    let event = if level == Level::Spent { Event::Spent(period) } else { Event::NearlySpent(period) };
    announced.is_none_or(|announced| level > announced.level).then_some(event)
}

#[cfg(test)]
mod tests {
    use super::Event::{NearlySpent, Paused, Serving, Spent};
    use super::Period::{Daily, Total};
    use super::*;

    /// A click costs 10.
    fn total(amount_micros: Micros, spend_micros: Micros) -> Facts {
        let total = Budget { amount_micros, spend_micros, day: LocalDay::default() };
        Facts {
            state: CampaignState::Active,
            is_outside_flight: false,
            is_long_over: false,
            is_scheduled: true,
            price_micros: 10,
            total,
            daily: None,
        }
    }

    fn daily(day: u32, amount_micros: Micros, spend_micros: Micros) -> Facts {
        Facts { daily: Some(Budget { amount_micros, spend_micros, day: LocalDay(day) }), ..total(9_000, 0) }
    }

    fn assert_events(steps: &[(Facts, Vec<Event>)]) {
        let mut condition = Condition::default();
        for (facts, expected) in steps {
            let (next, events) = condition.next(facts, 90);
            assert_eq!(&events, expected, "{facts:?}");
            assert_eq!(next.next(facts, 90), (next, Vec::new()), "{facts:?} again");
            condition = serde_json::from_value(serde_json::to_value(next).unwrap()).unwrap();
        }
    }

    #[test]
    fn a_budget_is_spent_when_it_pays_for_no_click_and_a_raise_begins_anew() {
        assert_events(&[
            (total(1_000, 899), vec![]),
            (total(1_000, 900), vec![NearlySpent(Total)]),
            (total(1_000, 990), vec![]),
            (total(1_000, 991), vec![Spent(Total)]),
            (total(500, 991), vec![]),
            (total(1_005, 991), vec![Serving, NearlySpent(Total)]),
            (total(1_000_000, 991), vec![]),
            (total(1_000_000, 999_400), vec![Spent(Total)]),
        ]);
    }

    #[test]
    fn both_budgets_are_spent_within_a_thousandth_of_the_smaller_one() {
        let spent = |in_all, today| Facts { total: total(100_000_000, in_all).total, ..daily(1, 50_000, today) };
        assert_events(&[(spent(0, 49_950), vec![NearlySpent(Daily)]), (spent(0, 49_951), vec![Spent(Daily)])]);
        assert_events(&[(spent(99_999_950, 0), vec![NearlySpent(Total)]), (spent(99_999_951, 0), vec![Spent(Total)])]);
    }

    #[test]
    fn small_credits_cause_no_event_and_large_ones_do() {
        assert_events(&[
            (total(1_000, 900), vec![NearlySpent(Total)]),
            (total(1_000, 880), vec![]),
            (total(1_000, 910), vec![]),
            (total(1_000, 1_000), vec![Spent(Total)]),
            (total(1_000, 980), vec![]),
            (total(1_000, 1_000), vec![]),
            (total(1_000, 500), vec![Serving]),
            (total(1_000, 1_000), vec![Spent(Total)]),
        ]);
    }

    #[test]
    fn each_day_has_its_own_events_and_serving_waits_for_the_hours() {
        assert_events(&[
            (daily(1, 100, 100), vec![Spent(Daily)]),
            (Facts { is_scheduled: false, ..daily(2, 100, 0) }, vec![]),
            (daily(2, 100, 0), vec![Serving]),
            (Facts { is_scheduled: false, ..daily(2, 100, 0) }, vec![]),
            (daily(2, 100, 90), vec![NearlySpent(Daily)]),
            (daily(3, 100, 90), vec![NearlySpent(Daily)]),
            (daily(4, 0, 0), vec![Spent(Daily)]),
            (daily(5, 0, 0), vec![]),
            (total(9_000, 0), vec![Serving]),
        ]);
    }

    #[test]
    fn a_campaign_serves_again_only_when_nothing_stops_it() {
        let paused = |facts: Facts| Facts { state: CampaignState::Paused, ..facts };
        assert_events(&[
            (paused(total(100, 0)), vec![Paused]),
            (total(100, 0), vec![Serving]),
            (paused(total(100, 100)), vec![Spent(Total), Paused]),
            (total(100, 100), vec![]),
            (paused(total(200, 100)), vec![Paused]),
            (total(200, 100), vec![Serving]),
        ]);
    }

    #[test]
    fn both_ends_of_a_flight_and_the_archiving_of_a_paused_campaign_are_announced() {
        let running = total(100, 0);
        let outside = Facts { is_outside_flight: true, is_scheduled: false, ..running };
        assert_events(&[
            (outside, vec![Paused]),
            (running, vec![Serving]),
            (outside, vec![Paused]),
            (running, vec![Serving]),
            (Facts { state: CampaignState::Paused, ..running }, vec![Paused]),
            (Facts { state: CampaignState::Archived, ..running }, vec![Paused]),
            (Facts { state: CampaignState::Archived, ..outside }, vec![]),
        ]);
        assert_events(&[(Facts { is_long_over: true, ..outside }, vec![]), (running, vec![Serving])]);
    }

    #[test]
    fn clicks_within_a_level_change_nothing_that_is_stored() {
        let after = |spend_micros| Condition::default().next(&total(1_000, spend_micros), 90).0;
        assert_eq!(after(800), Condition::default());
        assert_eq!(after(910), after(980));
    }
}
