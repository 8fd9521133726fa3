//! When a final day is billed again for its late clicks.

use clicktally_billing::deferral::{Deferral, Turn};
use clicktally_database::Day;
use clicktally_database::billing::deferral::ChangeSinceRun;
use clicktally_proto::event_time::DAY_MS;

#[test]
fn only_few_late_clicks_wait_and_at_most_a_week() {
    let day: Day = "2026-11-01".parse().unwrap();
    let night = |number: u64| day.start_ms() + number * DAY_MS + DAY_MS / 8;
    let rule = Deferral::new(90, None, None);
    let few = ChangeSinceRun {
        computed_at_ms: night(1),
        counted_clicks: 1_000_000,
        late_records: 10_000,
        has_other_changes: false,
    };
    assert_eq!([7, 8].map(|number| rule.turn(day, few, night(number))), [Turn::Later, Turn::WeekEnded]);
    let again = ChangeSinceRun { computed_at_ms: night(8), ..few };
    assert_eq!([14, 15].map(|number| rule.turn(day, again, night(number))), [Turn::Later, Turn::WeekEnded]);
    assert_eq!(rule.turn(day, ChangeSinceRun { late_records: 10_001, ..few }, night(2)), Turn::Now);
    assert_eq!(rule.turn(day, ChangeSinceRun { has_other_changes: true, ..few }, night(2)), Turn::Now);
    assert_eq!(Deferral::new(90, None, Some(day)).turn(day, few, night(2)), Turn::Now);
    let kept = |personal_days| Deferral::new(90, Some(personal_days), None).turn(day, few, night(2));
    assert_eq!([39, 40].map(kept), [Turn::Now, Turn::Later]);
    assert_eq!([39, 40].map(|days| Deferral::new(90, Some(days), None).is_possible()), [false, true]);
}
