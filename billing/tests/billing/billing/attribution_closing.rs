//! When a day's attribution is no longer restated.

use clicktally_billing::attribution::is_closed;
use clicktally_database::Day;
use clicktally_proto::event_time::DAY_MS;

#[test]
fn a_day_is_closed_before_its_window_reaches_expired_clicks() {
    let today: Day = "2026-12-31".parse().unwrap();
    let closed = |age_days: u64, personal_days| {
        is_closed(Day::of(today.start_ms() - age_days * DAY_MS).unwrap(), today, personal_days)
    };
    assert_eq!([closed(59, Some(90)), closed(60, Some(90))], [false, true]);
    assert_eq!([closed(7, Some(10)), closed(8, Some(10))], [false, true]);
    assert!(!closed(1_000, None));
}
