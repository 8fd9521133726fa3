//! Which events follow from a campaign's last announced condition and its present facts. Pure.
//!
//! The facts are durable: spend, budgets, state and flight. Leases, pacing and the age of a replica cause no event.

use clicktally_proto::delivery::{CampaignState, LocalDay};
use clicktally_proto::money::{Micros, WITHHELD_PARTS, smaller_budget};
use serde::{Deserialize, Serialize};

/// Credits for invalid clicks lower a level only once the spend is a 50th of the budget below its threshold.
const MARGIN_PARTS: Micros = 50;

#[derive(Debug, Clone, Copy)]
pub struct Budget {
    pub amount_micros: Micros,
    pub spend_micros: Micros,
    /// The default for a total budget.
    pub day: LocalDay,
}

#[derive(Debug, Clone, Copy)]
pub struct Facts {
    pub state: CampaignState,
    /// Before its flight or after it.
    pub is_outside_flight: bool,
    /// Its flight ended too long ago for that to be news, as when an earlier release did not announce it.
    pub is_long_over: bool,
    /// Within its flight and its hours.
    pub is_scheduled: bool,
    pub price_micros: Micros,
    pub total: Budget,
    pub daily: Option<Budget>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Period {
    Total,
    Daily,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Event {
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
pub struct Condition {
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
    pub fn next(self, facts: &Facts, nearly_spent_percent: u8) -> (Condition, Vec<Event>) {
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
