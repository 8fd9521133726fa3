//! Which rows of PostgreSQL answer for which time of a report.

use clicktally_database::reports::rules::report_parts::{DAY_MINUTES, HOUR_MINUTES, RolledUp, parts};
use clicktally_proto::event_time::Minute;

const DAY: u32 = 20_000 * DAY_MINUTES;

fn counted(bounds: &[u32], end: u32, hours_before: u32, days_before: u32) -> [usize; 3] {
    let bounds: Vec<Minute> = bounds.iter().copied().map(Minute).collect();
    let rolled_up = RolledUp { hours_before: Minute(hours_before), days_before: Minute(days_before) };
    let parts = parts(&bounds, Minute(end), rolled_up, Minute(0));
    // Each minute of the periods is in one row, and no row is in two periods.
    let mut covered: Vec<u32> = Vec::new();
    let rows = [(parts.days, DAY_MINUTES), (parts.hours, HOUR_MINUTES), (parts.minutes, 1)].map(|(level, length)| {
        assert!(level.windows(2).all(|pair| pair[0].end < pair[1].start));
        let rows = level.iter().flat_map(|range| (range.start.0..range.end.0).step_by(length as usize));
        for at in rows.clone() {
            assert!(at % length == 0 && !bounds.iter().any(|bound| at < bound.0 && bound.0 < at + length));
            covered.extend(at..at + length);
        }
        rows.count()
    });
    covered.sort_unstable();
    assert!(covered.into_iter().eq(bounds[0].0..bounds[bounds.len() - 1].0.min(end)));
    rows
}

#[test]
fn a_month_by_hour_is_720_rows_and_by_day_30() {
    let end = DAY + 30 * DAY_MINUTES;
    let hours: Vec<u32> = (DAY..=end).step_by(60).collect();
    assert_eq!(counted(&hours, end, end, end), [0, 720, 0]);
    let days: Vec<u32> = (DAY..=end).step_by(DAY_MINUTES as usize).collect();
    assert_eq!(counted(&days, end, end, end), [30, 0, 0]);
}

#[test]
fn quarters_answer_only_for_minutes_that_have_expired() {
    let at = |minutes: u32| Minute(DAY + minutes);
    let rolled_up = RolledUp { hours_before: at(2 * DAY_MINUTES), days_before: at(2 * DAY_MINUTES) };
    let parts = parts(&[at(1_110), at(DAY_MINUTES + 1_110)], at(2 * DAY_MINUTES), rolled_up, at(DAY_MINUTES));
    assert_eq!(parts.quarters, vec![at(1_110)..at(1_140)]);
    assert_eq!(parts.minutes, vec![at(DAY_MINUTES + 1_080)..at(DAY_MINUTES + 1_110)]);
}

#[test]
fn what_is_not_rolled_up_or_does_not_fit_is_read_by_the_level_below() {
    let next = DAY + DAY_MINUTES;
    assert_eq!(counted(&[DAY, next, next + DAY_MINUTES], next + 90, next + 60, next), [1, 1, 30]);
    assert_eq!(counted(&[DAY + 30, next + 30], next + 30, next + 60, next), [0, 23, 60], "a day of Kolkata");
    assert_eq!(counted(&[DAY - 60, next - 60], next, next, next), [0, 24, 0], "a day of Berlin");
    assert_eq!(counted(&[DAY, next], next, 0, 0), [0, 0, DAY_MINUTES as usize]);
    assert_eq!(counted(&[DAY, next], DAY, next, next), [0, 0, 0]);
    // No two periods share a row.
    assert_eq!(counted(&[DAY, DAY + 17, next], next, next, next), [0, 23, 60]);
}
