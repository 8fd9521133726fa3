//! The hourly counts of the last week, and what they predict.

use serde::{Deserialize, Serialize};

use crate::ring::Ring;
use crate::thresholds::{DAY_S, HOUR_S, WEEK_S};

/// A week, the hour that is judged, a shift of the clocks, and the hours that are begun at both ends.
const HOURS: usize = (WEEK_S / HOUR_S) as usize + 4;
/// A median needs so many days.
const DAYS_MIN: usize = 2;

/// The clicks of one hour; negative if they are unknown. An `Option` would double its size.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
struct Hour(f32);

impl Default for Hour {
    fn default() -> Hour {
        Hour(-1.0)
    }
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Season {
    hours: Ring<Hour>,
    /// The newest hour, with its clicks and the seconds in which they were counted.
    open_hour: i64,
    open_clicks: f64,
    open_s: i64,
}

impl Season {
    pub(crate) fn new() -> Season {
        Season { hours: Ring::new(HOURS), open_hour: i64::MIN, open_clicks: 0.0, open_s: 0 }
    }

    /// An hour is known once half of it is.
    pub(crate) fn learn(&mut self, begins_s: i64, seconds: i64, clicks: f64) {
        let hour = begins_s.div_euclid(HOUR_S);
        if hour != self.open_hour {
            (self.open_hour, self.open_clicks, self.open_s) = (hour, 0.0, 0);
            self.hours.advance(hour);
        }
        self.open_clicks += clicks;
        self.open_s += seconds;
        if 2 * self.open_s >= HOUR_S {
            *self.hours.newest_mut() = Hour((self.open_clicks * HOUR_S as f64 / self.open_s as f64) as f32);
        }
    }

    /// The median of the hour from `begins_s` on, over the 7 days before.
    pub(crate) fn daily(&self, begins_s: i64) -> Option<f64> {
        let (mut days, mut known) = ([0.0; 7], 0);
        for clicks in (1..=7).filter_map(|days_back| self.hour_from(begins_s - days_back * DAY_S)) {
            days[known] = clicks;
            known += 1;
        }
        days[..known].sort_unstable_by(f64::total_cmp);
        (known >= DAYS_MIN).then(|| f64::midpoint(days[(known - 1) / 2], days[known / 2]))
    }

    /// The same hour a week before.
    pub(crate) fn weekly(&self, begins_s: i64) -> Option<f64> {
        self.hour_from(begins_s - WEEK_S)
    }

    /// The lowest and the highest prediction, also with the clocks shifted by an hour either way. An audience may
    /// live in several time zones, so no calendar can tell when its day shifts.
    pub(crate) fn range(&self, begins_s: i64) -> (f64, f64) {
        let times = [begins_s - HOUR_S, begins_s, begins_s + HOUR_S];
        let predictions = times.into_iter().flat_map(|time_s| [self.daily(time_s), self.weekly(time_s)]).flatten();
        predictions.fold((f64::INFINITY, 0.0), |(low, high), clicks| (clicks.min(low), clicks.max(high)))
    }

    /// Interpolates between the two clock hours that it overlaps.
    fn hour_from(&self, begins_s: i64) -> Option<f64> {
        let clicks = |hour| Some(f64::from(self.hours.get(hour).0)).filter(|clicks| *clicks >= 0.0);
        let (hour, into_s) = (begins_s.div_euclid(HOUR_S), begins_s.rem_euclid(HOUR_S));
        if into_s == 0 {
            return clicks(hour);
        }
        let share = into_s as f64 / HOUR_S as f64;
        Some(clicks(hour)? * (1.0 - share) + clicks(hour + 1)? * share)
    }
}
