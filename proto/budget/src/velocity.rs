//! How fast a campaign spends.
//!
//! The velocity is the highest average that the replica showed over the last two to ten seconds, so that an earlier
//! pause does not dilute it. The busiest recent minute counts if its rate is higher: a campaign that has become quiet
//! may get its traffic back at any moment, and nothing would show it before the first checkpoint. The recent minutes
//! are replicated state, so a node that has never been asked about a campaign knows them as well.
//!
//! A span ends at the time up to which all clicks are counted, but takes all spend so far. So the rate errs upwards while
//! that time lags: by up to half with a second region, whose heartbeat advances it once a second.

use std::collections::VecDeque;
use std::time::Duration;

use clicktally_proto::event_time::{UnixMillis, WINDOW_MS};
use clicktally_proto::fault::is_broken;
use clicktally_proto::money::Micros;

/// How many of the newest minutes count as recent. Replicas keep them for at least the allowed lateness.
pub const RECENT_MINUTES: usize = 15;
const WATCHED_MS: u64 = 10_000;
/// Minimum span of a measurement. A shorter span would reflect the timing of checkpoints, not the rate of clicks. Until
/// a span is this long, its spend is averaged over this time.
const SPAN_MIN_MS: u64 = 2_000;
/// Minimum spacing of samples. The newest sample is overwritten until it is this much later than the previous sample.
/// So a few samples cover [`WATCHED_MS`], however often a campaign is checked.
const SPACING_MS: u64 = 1_000;
/// Maximum number of samples: enough to cover [`WATCHED_MS`], plus the newest sample and one older sample.
const SAMPLES_MAX: usize = (WATCHED_MS / SPACING_MS) as usize + 2;
const SECONDS_PER_WINDOW: Micros = WINDOW_MS as Micros / 1_000;
const _: () = assert!(SPAN_MIN_MS < WATCHED_MS, "a campaign that was watched long enough has a measured span");

#[derive(Debug, Clone, Default)]
pub struct SpendVelocity {
    /// `(complete_to_ms, spend)`, ascending in time, with the first spend that was seen at that time. Spend grows while
    /// the slowest shard or region holds the time back, and a later value would hide that growth from every span.
    samples: VecDeque<(UnixMillis, Micros)>,
    /// The latest observed spend, at which every measured span ends.
    newest_micros: Micros,
    /// Micros per second in the busiest recent minute.
    busiest_micros: Micros,
}

/// A spend velocity, with the length of the span over which it was measured.
#[derive(Debug, Clone, Copy)]
pub struct Rate {
    /// Spend per second, rounded up.
    pub micros_per_second: Micros,
    span_ms: u64,
}

impl Rate {
    /// Two standard errors of the rate, assuming independent (Poisson) clicks of this price: a count of `n` then has a
    /// standard error of `√n`. It does not cover a burst that has not begun.
    pub fn error_micros(self, cost_per_click_micros: Micros) -> Micros {
        let Rate { micros_per_second, span_ms } = self;
        let product = u128::from(micros_per_second.unsigned_abs()) * u128::from(cost_per_click_micros.unsigned_abs());
        let variance = product.saturating_mul(1_000) / u128::from(span_ms);
        Micros::try_from(2 * variance.isqrt()).unwrap_or(Micros::MAX)
    }
}

impl SpendVelocity {
    /// Records the rate of the busiest recent minute. `spends` is the campaign's spend in each of the
    /// [`RECENT_MINUTES`].
    pub fn look_back(&mut self, spends: impl Iterator<Item = Micros>) {
        let busiest = spends.max().filter(|spent| *spent > 0);
        // Round up, so that the result is never below the true rate.
        self.busiest_micros = busiest.map_or(0, |spent| spent / SECONDS_PER_WINDOW + 1);
    }

    /// Adds a sample of the spend. `unwritten_for` is how long clicks have waited to be written to Kafka. That time
    /// only seems quiet, so it is excluded from the span.
    pub fn observe(&mut self, complete_to_ms: UnixMillis, unwritten_for: Duration, spend_micros: Micros) {
        let unwritten_for = if is_broken("spool-lowers-rate") { Duration::ZERO } else { unwritten_for };
        let unwritten_ms = u64::try_from(unwritten_for.as_millis()).unwrap_or(u64::MAX);
        let complete_to_ms = complete_to_ms.saturating_sub(unwritten_ms);
        // Discard samples that are dated in the future: they were taken while a clock was ahead.
        if self.samples.back().is_some_and(|last| last.0 > complete_to_ms.saturating_add(unwritten_ms + WATCHED_MS)) {
            self.samples.clear();
        }
        if let Some(last) = self.samples.back_mut().filter(|last| complete_to_ms <= last.0) {
            self.newest_micros = self.newest_micros.max(spend_micros);
            if is_broken("stall-lowers-rate") {
                last.1 = self.newest_micros;
            }
            return;
        }
        self.newest_micros = spend_micros;
        let mut newest = self.samples.iter().rev();
        if let (Some(last), Some(before)) = (newest.next(), newest.next())
            && last.0 < before.0 + SPACING_MS
        {
            self.samples.pop_back();
        }
        self.samples.push_back((complete_to_ms, spend_micros));
        // Keep one sample older than the span, so that the samples cover the span.
        let oldest = complete_to_ms.saturating_sub(WATCHED_MS);
        while self.samples.get(1).is_some_and(|sample| sample.0 <= oldest) {
            self.samples.pop_front();
        }
        assert!((1..=SAMPLES_MAX).contains(&self.samples.len()), "the newest sample is kept, and memory is bounded");
    }

    pub fn heap_bytes(&self) -> usize {
        self.samples.capacity() * size_of::<(UnixMillis, Micros)>()
    }

    pub fn rate(&self) -> Rate {
        let busiest = Rate { micros_per_second: self.busiest_micros, span_ms: WINDOW_MS };
        self.measured().filter(|rate| rate.micros_per_second > busiest.micros_per_second).unwrap_or(busiest)
    }

    /// The highest rate over the spans that end at the newest sample. `None` before the first sample.
    fn measured(&self) -> Option<Rate> {
        let beginnings = self.samples.iter().take(if is_broken("pause-lowers-rate") { 1 } else { SAMPLES_MAX });
        let rates = beginnings.filter_map(|first| self.measured_since(*first));
        rates.max_by_key(|rate| (rate.micros_per_second, rate.span_ms))
    }

    fn measured_since(&self, first: (UnixMillis, Micros)) -> Option<Rate> {
        let last = self.samples.back()?;
        assert!(first.0 <= last.0, "samples ascend in time");
        if last.0 - first.0 < SPAN_MIN_MS && self.samples[0] != first {
            return None;
        }
        let span_ms = (last.0 - first.0).max(SPAN_MIN_MS);
        let spent = u64::try_from(self.newest_micros.saturating_sub(first.1)).unwrap_or(0);
        let rate = spent.checked_mul(1_000).map(|spent| spent.div_ceil(span_ms));
        let micros_per_second = rate.and_then(|rate| Micros::try_from(rate).ok()).unwrap_or(Micros::MAX);
        Some(Rate { micros_per_second, span_ms })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_busiest_recent_minute_counts_until_more_is_measured() {
        let mut velocity = SpendVelocity::default();
        velocity.look_back([0, 60 * 77, 60 * 3].into_iter());
        velocity.observe(10_000, Duration::ZERO, 0);
        assert_eq!(velocity.rate().micros_per_second, 78);
        velocity.observe(10_000, Duration::ZERO, 500);
        assert_eq!(velocity.rate().micros_per_second, 250, "the time has stalled since the first sample");
        velocity.observe(12_000, Duration::ZERO, 1_000);
        assert_eq!(velocity.rate().micros_per_second, 500);
        (13..60).for_each(|second| velocity.observe(second * 1_000, Duration::ZERO, 1_000));
        assert_eq!(velocity.rate().micros_per_second, 78, "it is quiet now, and was not a minute ago");
        velocity.look_back([0, 0].into_iter());
        assert_eq!(velocity.rate().micros_per_second, 0);
    }

    #[test]
    fn only_the_last_seconds_count_and_memory_is_bounded() {
        let mut velocity = SpendVelocity::default();
        for second in 0..1_000 {
            velocity.observe(second * 1_000, Duration::ZERO, if second < 900 { 0 } else { 1_000_000 });
        }
        assert_eq!(velocity.rate().micros_per_second, 0);
        for step in 0..10_000 {
            velocity.observe(2_000_000 + step, Duration::ZERO, 2_000_000);
        }
        assert!(velocity.samples.len() <= SAMPLES_MAX);
    }

    #[test]
    fn a_pause_does_not_lower_the_rate_after_it() {
        for asked_every_s in [1, 100] {
            let mut velocity = SpendVelocity::default();
            (0..100).step_by(asked_every_s).for_each(|second| velocity.observe(second * 1_000, Duration::ZERO, 0));
            for (time_ms, spend) in [(100_000, 0), (101_000, 400), (102_000, 800)] {
                velocity.observe(time_ms, Duration::ZERO, spend);
            }
            assert_eq!(velocity.rate().micros_per_second, 400);
        }
    }

    #[test]
    fn clicks_that_wait_outside_the_log_do_not_lower_the_rate() {
        let mut velocity = SpendVelocity::default();
        velocity.observe(10_000, Duration::ZERO, 0);
        for second in 0..20 {
            velocity.observe(15_000 + second * 1_000, Duration::from_secs(second), 2_000);
            assert_eq!(velocity.rate().micros_per_second, 400);
        }
    }

    #[test]
    fn spend_that_comes_before_its_time_is_not_lost() {
        let mut velocity = SpendVelocity::default();
        velocity.observe(10_000, Duration::ZERO, 0);
        velocity.observe(14_000, Duration::ZERO, 100);
        velocity.observe(14_000, Duration::ZERO, 4_000);
        assert_eq!(velocity.rate().micros_per_second, 1_000);
    }

    #[test]
    fn a_region_that_falls_silent_leaves_the_rate_of_its_last_seconds() {
        // The region's time advances with its heartbeat, once a second. Its clicks arrive in between.
        let mut velocity = SpendVelocity::default();
        for tenth in 0..=50 {
            velocity.observe(10_000 + tenth / 10 * 1_000, Duration::ZERO, 40 * tenth.cast_signed());
            assert!(tenth < 20 || (400..600).contains(&velocity.rate().micros_per_second), "{tenth}");
        }
        assert_eq!(velocity.rate().micros_per_second, 400);
    }

    #[test]
    fn the_error_is_that_of_the_clicks_that_were_counted() {
        const PRICE: Micros = 1_000;
        let mut velocity = SpendVelocity::default();
        assert_eq!(velocity.rate().error_micros(PRICE), 0);
        // 900 clicks in a minute are 900 ± 60: one click a second.
        velocity.look_back([900 * PRICE].into_iter());
        assert_eq!(velocity.rate().error_micros(PRICE), PRICE);
        // 400 clicks in four seconds are 400 ± 40: ten clicks a second.
        velocity.observe(10_000, Duration::ZERO, 0);
        velocity.observe(14_000, Duration::ZERO, 400 * PRICE);
        assert_eq!((velocity.rate().micros_per_second, velocity.rate().error_micros(PRICE)), (100 * PRICE, 10 * PRICE));
    }
}
