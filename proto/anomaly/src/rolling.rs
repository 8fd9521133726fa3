//! Mean, deviation and extremes over a rolling window, kept for each hour or day.

use serde::{Deserialize, Serialize};

use crate::ring::Ring;

/// Statistics of values that are weighted by the seconds they stand for. Single precision halves a detector's memory.
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Moments {
    seconds: f32,
    mean: f32,
    variance: f32,
    lowest: f32,
    highest: f32,
}

impl Moments {
    pub(crate) fn seconds(self) -> i64 {
        self.seconds as i64
    }

    pub(crate) fn mean(self) -> f64 {
        self.mean.into()
    }

    pub(crate) fn deviation(self) -> f64 {
        f64::from(self.variance).sqrt()
    }

    /// The pairwise update of Chan, Golub and LeVeque (1979). It subtracts no large squares, so it stays precise.
    fn merge(self, other: Moments) -> Moments {
        if self.seconds == 0.0 {
            return other;
        }
        if other.seconds == 0.0 {
            return self;
        }
        let seconds = self.seconds + other.seconds;
        let (share, step) = (other.seconds / seconds, other.mean - self.mean);
        Moments {
            seconds,
            mean: self.mean + share * step,
            variance: (1.0 - share) * (self.variance + share * step * step) + share * other.variance,
            lowest: self.lowest.min(other.lowest),
            highest: self.highest.max(other.highest),
        }
    }
}

/// The extremes of a window in one direction.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Extremes {
    pub(crate) record: f64,
    /// The median of the slots' extremes. Earlier anomalies do not move it.
    pub(crate) usual: f64,
}

/// The window, and the slot that is being filled.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Rolling {
    slot_s: i64,
    slots: Ring<Moments>,
}

impl Rolling {
    pub(crate) fn new(window_s: i64, slot_s: i64) -> Rolling {
        Rolling { slot_s, slots: Ring::new((window_s / slot_s) as usize + 1) }
    }

    pub(crate) fn advance(&mut self, now_s: i64) {
        self.slots.advance(now_s.div_euclid(self.slot_s));
    }

    /// Adds to the slot of the latest [`Rolling::advance`].
    pub(crate) fn add(&mut self, value: f64, seconds: i64) {
        // Beyond this, a square overflows.
        let value = (value as f32).min(1e18);
        let slot = self.slots.newest_mut();
        *slot =
            slot.merge(Moments { seconds: seconds as f32, mean: value, variance: 0.0, lowest: value, highest: value });
    }

    pub(crate) fn total(&self) -> Moments {
        self.slots.values().iter().copied().fold(Moments::default(), Moments::merge)
    }

    pub(crate) fn highs(&self) -> Option<Extremes> {
        self.extremes(|slot| slot.highest)
    }

    /// With the sign reversed.
    pub(crate) fn lows(&self) -> Option<Extremes> {
        self.extremes(|slot| -slot.lowest)
    }

    fn extremes(&self, of: fn(&Moments) -> f32) -> Option<Extremes> {
        let known = self.slots.values().iter().filter(|slot| slot.seconds > 0.0);
        let mut values: Vec<f64> = known.map(|slot| of(slot).into()).collect();
        values.sort_unstable_by(f64::total_cmp);
        Some(Extremes { record: *values.last()?, usual: values[values.len() / 2] })
    }
}
