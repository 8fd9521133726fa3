//! The spans and thresholds that the rules share.

pub(crate) use clicktally_proto::anomaly::CRITICAL_FACTOR;
pub use clicktally_proto::anomaly::{HISTORY_S, QUIET_S};

pub const HOUR_S: i64 = 3_600;
pub(crate) const DAY_S: i64 = 24 * HOUR_S;
pub(crate) const WEEK_S: i64 = 7 * DAY_S;

/// The interval of live counts.
pub const INTERVAL_S: u32 = 300;

/// An anomaly is more than so many standard deviations from the mean.
pub(crate) const Z_MIN: f64 = 3.0;

/// Whether chance alone explains `observed`. The standard deviation of a Poisson count is the root of its mean, and its
/// upper tail is the longer one.
pub(crate) fn is_chance(observed: f64, expected: f64) -> bool {
    (-4.0 * expected.sqrt()..=5.0 * expected.sqrt()).contains(&(observed - expected))
}
