//! A spike in one interval: z above 3 over 24 hours, and clearly above the peaks of 14 days.

use serde::{Deserialize, Serialize};

use crate::episode::{self, Episode};
use crate::rolling::Rolling;
use crate::thresholds::{CRITICAL_FACTOR, DAY_S, HISTORY_S, HOUR_S, WEEK_S, Z_MIN, is_chance};

const CLICKS_MIN: u64 = 10;
/// The mean of the last 24 hours needs so much of them.
const RECENT_MIN_S: i64 = 6 * HOUR_S;
/// Noise alone sets a new record about once in 14 days, but only by a small margin.
const RECORD_MARGIN: f64 = 1.2;
/// In the first week, the busiest weekday may still be to come.
const FIRST_WEEK_RECORD_MARGIN: f64 = 2.0;

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct SpikeRule {
    recent: Rolling,
    peaks: Rolling,
}

impl SpikeRule {
    pub(crate) fn new() -> SpikeRule {
        SpikeRule { recent: Rolling::new(DAY_S, HOUR_S), peaks: Rolling::new(HISTORY_S, DAY_S) }
    }

    pub(crate) fn has_baseline(&self) -> bool {
        self.peaks.total().seconds() >= DAY_S
    }

    /// Judges the interval by those before it, and then learns it.
    pub(crate) fn push(&mut self, begins_s: i64, interval_s: u32, clicks: u64) -> Option<Episode> {
        self.advance(begins_s);
        let found = self.judge(begins_s, interval_s, clicks);
        self.recent.add(clicks as f64, interval_s.into());
        self.peaks.add(clicks as f64, interval_s.into());
        found
    }

    /// `mean` is the count of the hour's average interval. Its highest interval is estimated.
    pub(crate) fn learn_hour(&mut self, begins_s: i64, mean: f64) {
        self.advance(begins_s);
        self.recent.add(mean, HOUR_S);
        self.peaks.add(mean + Z_MIN * mean.sqrt(), HOUR_S);
    }

    fn advance(&mut self, now_s: i64) {
        self.recent.advance(now_s);
        self.peaks.advance(now_s);
    }

    fn judge(&self, begins_s: i64, interval_s: u32, clicks: u64) -> Option<Episode> {
        if clicks < CLICKS_MIN {
            return None;
        }
        let (observed, recent) = (clicks as f64, self.recent.total());
        let expected = recent.mean();
        let z = (observed - expected) / recent.deviation().max(expected.sqrt()).max(1.0);
        if z <= Z_MIN || is_chance(observed, expected) || recent.seconds() < RECENT_MIN_S || !self.has_baseline() {
            return None;
        }
        let peaks = self.peaks.highs()?;
        let margin = if self.peaks.total().seconds() >= WEEK_S { RECORD_MARGIN } else { FIRST_WEEK_RECORD_MARGIN };
        // The second bound keeps one large spike from hiding all others for 14 days.
        let bound = (margin * peaks.record).min(CRITICAL_FACTOR * peaks.usual);
        (observed > bound).then(|| episode::begin(begins_s, interval_s, expected, clicks, z))
    }
}
