//! A drop or a rise of the last hour, against the same time of the day and of the week.
//!
//! The residual is the logarithm of observed over expected clicks, so quiet and busy hours are comparable.

use serde::{Deserialize, Serialize};

use crate::episode::{self, Episode};
use crate::rolling::Rolling;
use crate::season::Season;
use crate::thresholds::{CRITICAL_FACTOR, DAY_S, HISTORY_S, HOUR_S, Z_MIN, is_chance};

/// A rise has so many clicks in the hour, and a drop had been expected to.
const CLICKS_MIN: f64 = 20.0;
/// An anomaly is at least this factor away from every prediction. Until the same weekday is known, it must be critical.
const FACTOR_MIN: f64 = 1.5;

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct SeasonalRule {
    pub(crate) season: Season,
    residuals: Rolling,
}

impl SeasonalRule {
    pub(crate) fn new() -> SeasonalRule {
        SeasonalRule { season: Season::new(), residuals: Rolling::new(HISTORY_S, DAY_S) }
    }

    pub(crate) fn has_baseline(&self) -> bool {
        self.residuals.total().seconds() >= DAY_S
    }

    /// Judges the `clicks` of the `span_s` before `end_s`, which is about an hour, and then learns their residual.
    /// `step_s` is the time since the previous call.
    pub(crate) fn push(&mut self, end_s: i64, span_s: u32, step_s: i64, clicks: u64) -> Option<Episode> {
        self.residuals.advance(end_s - step_s);
        let (begins_s, hours) = (end_s - HOUR_S, f64::from(span_s) / HOUR_S as f64);
        let observed = clicks as f64 / hours;
        let residual_of = |expected: f64| ((observed + 1.0) / (expected + 1.0)).ln();

        // A weekend fits the week before, and the week after a holiday fits the days before.
        let daily = self.season.daily(begins_s)?;
        let weekly = self.season.weekly(begins_s);
        let expected = weekly.filter(|weekly| residual_of(*weekly).abs() < residual_of(daily).abs()).unwrap_or(daily);
        let residual = residual_of(expected);

        let factor = if weekly.is_some() { FACTOR_MIN } else { CRITICAL_FACTOR };
        // The range includes `expected`. So the first test decides most hours, at a third of the cost.
        let is_unexpected = is_outside(observed, (expected, expected), factor)
            && is_outside(observed, self.season.range(begins_s), factor);
        let z = if is_unexpected { self.z_if_extreme(residual, expected) } else { None };
        self.residuals.add(residual, step_s);
        z.map(|z| episode::begin(end_s - i64::from(span_s), span_s, expected * hours, clicks, z))
    }

    fn z_if_extreme(&self, residual: f64, expected: f64) -> Option<f64> {
        let past = self.residuals.total();
        // The floor is the deviation of the logarithm of a Poisson count.
        let z = (residual - past.mean()) / past.deviation().max((expected + 1.0).sqrt().recip());
        let extremes = if residual > 0.0 { self.residuals.highs()? } else { self.residuals.lows()? };
        let is_record = z.abs() > Z_MIN && residual.abs() > extremes.record;
        // An earlier outage raises the deviation and the record, but must not hide the next one.
        let is_far = residual.abs() > extremes.usual.max(0.0) + CRITICAL_FACTOR.ln();
        (self.has_baseline() && (is_record || is_far)).then_some(z)
    }
}

fn is_outside(observed: f64, (low, high): (f64, f64), factor: f64) -> bool {
    let is_above = observed >= CLICKS_MIN && observed >= factor * high && !is_chance(observed, high);
    let is_below = low >= CLICKS_MIN && factor * observed <= low && !is_chance(observed, low);
    is_above || is_below
}
