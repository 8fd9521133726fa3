//! A day of event time, UTC.

use clicktally_database::day::Day;

#[test]
fn a_day_is_half_open_and_prints_as_it_parses() {
    let day: Day = "2026-11-23".parse().unwrap();
    assert_eq!(day.to_string(), "2026-11-23");
    assert_eq!(Day::of(day.start_ms()), Some(day));
    assert_eq!(Day::of(day.end_ms() - 1), Some(day));
    assert_ne!(Day::of(day.end_ms()), Some(day));
}

#[test]
fn what_is_not_a_day_of_our_calendar_is_refused() {
    assert!("1969-12-31".parse::<Day>().is_err());
    assert!("today".parse::<Day>().is_err());
    assert_eq!(Day::of(u64::MAX), None);
}
