//! The pacing plan: how much of its budget a campaign should have spent by each time of a day.

use clicktally_proto::delivery::Delivery;
use clicktally_proto::event_time::{Minute, UnixMillis};
use clicktally_proto::money::Micros;

const HOUR_MS: u64 = 3_600_000;
const MINUTE_MS: u64 = 60_000;
/// The day on which clocks go back has one hour more.
const HOURS_MAX: usize = 25;

/// The planned spend between two times that are at most a day apart.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PacePlan {
    pub budget_micros: Micros,
    pub begins_ms: UnixMillis,
    /// End of the plan, exclusive.
    pub ends_ms: UnixMillis,
    /// Start of the local hour in which the plan begins.
    first_hour_ms: UnixMillis,
    /// Relative share of the budget for each hour from `first_hour_ms` on.
    weights: [u8; HOURS_MAX],
}

/// A campaign's total budget and spend, from which the day's plan is derived.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CampaignMoney {
    /// Total budget, for the whole life of the campaign.
    pub budget_micros: Micros,
    pub spend_micros: Micros,
    pub spent_today_micros: Micros,
}

impl PacePlan {
    pub fn even(budget_micros: Micros, begins_ms: UnixMillis, ends_ms: UnixMillis) -> PacePlan {
        PacePlan { budget_micros, begins_ms, ends_ms, first_hour_ms: begins_ms, weights: [1; HOURS_MAX] }
    }

    /// Returns the plan for the local day that contains `at_ms`, or `None` if no pacing applies. `since_ms` is when the
    /// campaign got its delivery settings; the plan begins no earlier.
    ///
    /// The budget of the whole flight and that of the day each allow an amount, and the smaller one is planned. So one
    /// controller follows one plan, and no two throttles multiply.
    pub fn of_day(
        delivery: &Delivery,
        money: &CampaignMoney,
        since_ms: UnixMillis,
        at_ms: UnixMillis,
    ) -> Option<PacePlan> {
        if !delivery.is_paced() {
            return None;
        }
        let local_time = &delivery.local_time;
        let day = delivery.day_at(at_ms);
        let begins_ms = local_time.begins(day).start_ms().max(delivery.begins_ms).max(since_ms);
        let ends_ms = local_time.begins(day.next()).start_ms().min(delivery.ends_ms);
        if begins_ms >= ends_ms {
            return None;
        }
        let local = |at_ms| local_time.minute(Minute::of(at_ms));
        let shown_until = |end_ms| i128::from(delivery.hours.minutes_between(local(begins_ms), local(end_ms)));
        let has_end = delivery.ends_ms < UnixMillis::MAX;
        let of_flight = has_end.then(|| {
            let spent_before = money.spend_micros.saturating_sub(money.spent_today_micros);
            let left_micros = i128::from(money.budget_micros.saturating_sub(spent_before).max(0));
            let of_day = left_micros * shown_until(ends_ms) / shown_until(delivery.ends_ms).max(1);
            Micros::try_from(of_day).unwrap_or(Micros::MAX)
        });
        let budget_micros = of_flight.into_iter().chain(delivery.daily_budget_micros).min()?;
        let first_hour_ms = (begins_ms / MINUTE_MS).saturating_sub(u64::from(local(begins_ms) % 60)) * MINUTE_MS;
        let weights = std::array::from_fn(|hour| delivery.weight_at(first_hour_ms + hour as u64 * HOUR_MS));
        Some(PacePlan { budget_micros, begins_ms, ends_ms, first_hour_ms, weights })
    }

    /// Cumulative spend that the plan expects by `at_ms`.
    pub fn planned_micros(&self, at_ms: UnixMillis) -> Micros {
        let budget_micros = self.budget_micros.max(0);
        if at_ms >= self.ends_ms {
            return budget_micros;
        }
        let all = self.sum(self.begins_ms, self.ends_ms, i128::from).max(1);
        let planned = i128::from(budget_micros) * self.sum(self.begins_ms, at_ms, i128::from) / all;
        assert!(planned <= i128::from(budget_micros), "no more is planned than there is");
        Micros::try_from(planned).unwrap_or(budget_micros)
    }

    /// How long the campaign is scheduled to serve between two times. Hours outside its schedule are excluded, because
    /// their lack of spend is no evidence of low demand.
    pub fn shown_ms(&self, from_ms: UnixMillis, to_ms: UnixMillis) -> u64 {
        let shown = self.sum(from_ms, to_ms, |weight| i128::from(weight > 0));
        u64::try_from(shown).unwrap_or(0)
    }

    /// Sums `of(weight)` over the hours, each multiplied by the milliseconds that the hour has between the two times.
    fn sum(&self, from_ms: UnixMillis, to_ms: UnixMillis, of: fn(u8) -> i128) -> i128 {
        let (from_ms, to_ms) = (from_ms.max(self.begins_ms), to_ms.min(self.ends_ms));
        let hours = (0..).zip(self.weights).map(|(number, weight): (u64, u8)| {
            let begins_ms = self.first_hour_ms.saturating_add(number * HOUR_MS);
            let ends_ms = begins_ms.saturating_add(HOUR_MS).min(to_ms);
            i128::from(ends_ms.saturating_sub(begins_ms.max(from_ms))) * of(weight)
        });
        hours.sum()
    }
}

#[cfg(test)]
mod tests {
    use clicktally_proto::delivery::{LocalTime, Pacing, WeekHours};
    use clicktally_proto::event_time::DAY_MS;

    use super::*;

    /// Two hours ahead of UTC; a flight of days 10 to 13, shown from 08:00 to 18:00.
    fn delivery() -> Delivery {
        Delivery {
            begins_ms: 10 * DAY_MS - 2 * HOUR_MS,
            ends_ms: 14 * DAY_MS - 2 * HOUR_MS,
            hours: WeekHours::of_days([(8..18).map(|hour| 1 << hour).sum(); 7]),
            pacing: Pacing::Even,
            ..Delivery::always(LocalTime::new("x".to_owned(), vec![(Minute(0), 120)]).unwrap())
        }
    }

    const MONEY: CampaignMoney = CampaignMoney { budget_micros: 4_000, spend_micros: 1_300, spent_today_micros: 300 };

    #[test]
    fn a_day_gets_its_part_of_what_the_flight_has_left_or_less() {
        let noon_ms = 11 * DAY_MS + 10 * HOUR_MS;
        let plan = PacePlan::of_day(&delivery(), &MONEY, 0, noon_ms).unwrap();
        // 3,000 for the three days that are left, in ten hours each.
        assert_eq!((plan.budget_micros, plan.planned_micros(noon_ms)), (1_000, 400));
        assert_eq!((plan.begins_ms, plan.ends_ms), (11 * DAY_MS - 2 * HOUR_MS, 12 * DAY_MS - 2 * HOUR_MS));
        assert_eq!(
            [5, 6, 7, 16, 17].map(|hour| plan.planned_micros(11 * DAY_MS + hour * HOUR_MS)),
            [0, 0, 100, 1_000, 1_000]
        );
        let capped = Delivery { daily_budget_micros: Some(500), ..delivery() };
        assert_eq!(PacePlan::of_day(&capped, &MONEY, 0, noon_ms).unwrap().budget_micros, 500);
        // Rules that came at 12:30: four and a half of the last 24.5 hours.
        let late = PacePlan::of_day(&delivery(), &MONEY, noon_ms + HOUR_MS / 2, noon_ms + HOUR_MS).unwrap();
        assert_eq!(late.budget_micros, 3_000 * 330 / 1_530);
        assert_eq!(late.planned_micros(11 * DAY_MS + 16 * HOUR_MS), late.budget_micros, "all of it by 18:00");
    }

    #[test]
    fn a_curve_gives_some_hours_more() {
        let mut weights = [0; 24];
        (weights[9], weights[12]) = (1, 3);
        let curved = Delivery { pacing: Pacing::Curve(weights), daily_budget_micros: Some(400), ..delivery() };
        let plan = PacePlan::of_day(&curved, &MONEY, 0, 11 * DAY_MS).unwrap();
        assert_eq!([7, 8, 10, 11].map(|hour| plan.planned_micros(11 * DAY_MS + hour * HOUR_MS)), [0, 100, 100, 400]);
    }

    #[test]
    fn without_an_end_and_without_a_daily_budget_there_is_no_plan() {
        let endless = Delivery { ends_ms: UnixMillis::MAX, ..delivery() };
        assert_eq!(PacePlan::of_day(&endless, &MONEY, 0, 11 * DAY_MS), None);
        let hasty = Delivery { pacing: Pacing::AsSoonAsPossible, ..delivery() };
        assert_eq!(PacePlan::of_day(&hasty, &MONEY, 0, 11 * DAY_MS), None);
        assert_eq!(PacePlan::of_day(&delivery(), &MONEY, 0, 20 * DAY_MS), None, "the flight is over");
    }
}
