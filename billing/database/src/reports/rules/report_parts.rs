//! Which rows of PostgreSQL answer for which time of a report: a day where it fits whole, then an hour, then minutes.
//! Quarter hours replace minutes that have expired. Pure, so that a test can show that no minute is read twice or left
//! out.

use std::ops::Range;

use clicktally_proto::event_time::Minute;

pub const QUARTER_MINUTES: u32 = 15;
pub const HOUR_MINUTES: u32 = 60;
pub const DAY_MINUTES: u32 = 24 * HOUR_MINUTES;

/// How far the hourly and daily roll-ups have progressed. Both bounds are exclusive.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct RolledUp {
    pub hours_before: Minute,
    pub days_before: Minute,
}

/// The times to read of each level, in order. No two ranges of a level touch.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Parts {
    pub days: Vec<Range<Minute>>,
    pub hours: Vec<Range<Minute>>,
    pub quarters: Vec<Range<Minute>>,
    pub minutes: Vec<Range<Minute>>,
}

/// `bounds`: the begin of each period, and the end of the last one, in order. Nothing from `end` on is read.
pub fn parts(bounds: &[Minute], end: Minute, rolled_up: RolledUp, expired_before: Minute) -> Parts {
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
