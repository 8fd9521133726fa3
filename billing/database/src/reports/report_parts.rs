//! Which rows of PostgreSQL answer for which time of a report: a day where it fits whole, then an hour, then minutes.
//! Quarter hours replace minutes that have expired. Pure, so that a test can show that no minute is read twice or left
//! out.

use std::ops::Range;

use clicktally_proto::event_time::Minute;

pub(super) const QUARTER_MINUTES: u32 = 15;
pub(super) const HOUR_MINUTES: u32 = 60;
pub(super) const DAY_MINUTES: u32 = 24 * HOUR_MINUTES;

/// How far the levels have come. Both bounds are exclusive.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct RolledUp {
    pub(super) hours_before: Minute,
    pub(super) days_before: Minute,
}

/// The times to read of each level, in order. No two ranges of a level touch.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Parts {
    pub(super) days: Vec<Range<Minute>>,
    pub(super) hours: Vec<Range<Minute>>,
    pub(super) quarters: Vec<Range<Minute>>,
    pub(super) minutes: Vec<Range<Minute>>,
}

/// `bounds`: the begin of each period, and the end of the last one, in order. Nothing from `end` on is read.
pub(super) fn parts(bounds: &[Minute], end: Minute, rolled_up: RolledUp, expired_before: Minute) -> Parts {
    let mut parts = Parts::default();
    for period in bounds.windows(2) {
        let (mut at, period_end) = (period[0], period[1].min(end));
        while at < period_end {
            let fits = |length: u32, before: Minute| {
                let after = at.0.saturating_add(length);
                at.0 % length == 0 && after <= period_end.0 && after <= before.0
            };
            let (level, length) = if fits(DAY_MINUTES, rolled_up.days_before) {
                (&mut parts.days, DAY_MINUTES)
            } else if fits(HOUR_MINUTES, rolled_up.hours_before) {
                (&mut parts.hours, HOUR_MINUTES)
            } else if fits(QUARTER_MINUTES, expired_before) {
                (&mut parts.quarters, QUARTER_MINUTES)
            } else {
                (&mut parts.minutes, 1)
            };
            let next = Minute(at.0 + length);
            match level.last_mut() {
                Some(last) if last.end == at => last.end = next,
                _ => level.push(at..next),
            }
            at = next;
        }
    }
    parts
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY: u32 = 20_000 * DAY_MINUTES;

    fn counted(bounds: &[u32], end: u32, hours_before: u32, days_before: u32) -> [usize; 3] {
        let bounds: Vec<Minute> = bounds.iter().copied().map(Minute).collect();
        let rolled_up = RolledUp { hours_before: Minute(hours_before), days_before: Minute(days_before) };
        let parts = parts(&bounds, Minute(end), rolled_up, Minute(0));
        // Each minute of the periods is in one row, and no row is in two periods.
        let mut covered: Vec<u32> = Vec::new();
        let rows =
            [(parts.days, DAY_MINUTES), (parts.hours, HOUR_MINUTES), (parts.minutes, 1)].map(|(level, length)| {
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
}
