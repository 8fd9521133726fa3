//! Which events follow from a campaign's spend, budgets, state and flight.

use clicktally_node::jobs::webhooks::condition::Event::{NearlySpent, Paused, Serving, Spent};
use clicktally_node::jobs::webhooks::condition::Period::{Daily, Total};
use clicktally_node::jobs::webhooks::condition::{Budget, Condition, Event, Facts};
use clicktally_proto::delivery::{CampaignState, LocalDay};
use clicktally_proto::money::Micros;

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
