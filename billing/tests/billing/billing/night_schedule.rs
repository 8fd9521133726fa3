//! When nights are due.

use chrono::DateTime;
use clicktally_billing::nights::{NotASchedule, Schedule};

fn due(cron: &str, time_zone: &str, now: &str) -> String {
    let now = DateTime::parse_from_rfc3339(now).unwrap().timestamp_millis();
    let due = Schedule::new(cron, time_zone).unwrap().due(u64::try_from(now).unwrap()).unwrap();
    DateTime::from_timestamp_millis(i64::try_from(due).unwrap()).unwrap().to_rfc3339()
}

#[test]
fn a_night_is_due_at_the_time_of_its_own_zone() {
    assert_eq!(due("0 3 * * *", "UTC", "2026-12-20T02:59:59Z"), "2026-12-19T03:00:00+00:00");
    assert_eq!(due("0 3 * * *", "UTC", "2026-12-20T03:00:00Z"), "2026-12-20T03:00:00+00:00");
    assert_eq!(due("0 3 * * *", "Asia/Tokyo", "2026-12-20T03:00:00Z"), "2026-12-19T18:00:00+00:00");
    assert_eq!(due("30 4 1 * *", "UTC", "2026-12-20T03:00:00Z"), "2026-12-01T04:30:00+00:00");
}

#[test]
fn each_night_comes_once_when_clocks_change() {
    // In Berlin there is no 02:30 on 2026-03-29, and there are two on 2026-10-25.
    assert_eq!(due("30 2 * * *", "Europe/Berlin", "2026-03-29T12:00:00Z"), "2026-03-29T01:00:00+00:00");
    assert_eq!(due("30 2 * * *", "Europe/Berlin", "2026-10-25T12:00:00Z"), "2026-10-25T00:30:00+00:00");
}

#[test]
fn what_is_no_schedule_is_named() {
    assert_eq!(Schedule::new("at night", "UTC").unwrap_err(), NotASchedule::Cron("at night".to_owned()));
    assert_eq!(Schedule::new("0 3 * * *", "Mars").unwrap_err(), NotASchedule::TimeZone("Mars".to_owned()));
}
