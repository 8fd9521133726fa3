//! The one rule for ranges: `[from, to)`, never empty. Each bound is a date in UTC, a time, or epoch seconds. Pure.

use std::ops::Range;

use chrono::Utc;
use clicktally_proto::event_time::{DAY_MS, Minute, UnixMillis, WINDOW_MS};
use clicktally_proto::text::time::bound_in;
use thiserror::Error;

use crate::problem::Problem;
use crate::text_forms::query_parameters::{ParameterError, Parameters};

/// A month. Longer ranges belong to reports.
pub const RANGE_MINUTES_MAX: u32 = 31 * 24 * 60;
/// 10000-01-01. A later time is a mistake, such as milliseconds in place of seconds.
pub const LATEST_MS: UnixMillis = 253_402_300_800_000;

#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum RangeError {
    #[error("give either from and to, or last_minutes")]
    Form,
    #[error("{0} must be a day such as 2026-12-01, a time by RFC 3339, or epoch seconds")]
    Time(&'static str),
    #[error("{0} must be a full minute: counts are kept per minute")]
    PartialMinute(&'static str),
    #[error("{0} must be a day such as 2026-12-01: these figures are kept for whole days in UTC")]
    PartialDay(&'static str),
    #[error("from must be before to: the range is [from, to)")]
    Empty,
    #[error("to may be at most 31 days after from: ask for one month at a time")]
    TooLong,
    #[error(transparent)]
    Parameter(#[from] ParameterError),
}

impl From<RangeError> for Problem {
    fn from(error: RangeError) -> Problem {
        Problem::invalid(error.to_string())
    }
}

fn parse_bound(parameters: &Parameters, name: &str) -> Option<UnixMillis> {
    bound_in(&Utc, parameters.get(name)?)
}

/// A bound at any time before [`LATEST_MS`].
pub fn time_of(parameters: &Parameters, name: &'static str) -> Result<UnixMillis, RangeError> {
    parse_bound(parameters, name).filter(|time_ms| *time_ms < LATEST_MS).ok_or(RangeError::Time(name))
}

/// A bound at a full minute.
pub fn minute_of(parameters: &Parameters, name: &'static str) -> Result<Minute, RangeError> {
    let time_ms = parse_bound(parameters, name).ok_or(RangeError::Time(name))?;
    if time_ms.is_multiple_of(WINDOW_MS) { Ok(Minute::of(time_ms)) } else { Err(RangeError::PartialMinute(name)) }
}

/// A bound at midnight in UTC.
pub fn midnight_of(parameters: &Parameters, name: &'static str) -> Result<UnixMillis, RangeError> {
    let time_ms = time_of(parameters, name)?;
    if time_ms.is_multiple_of(DAY_MS) { Ok(time_ms) } else { Err(RangeError::PartialDay(name)) }
}

pub fn non_empty<Bound: Ord>(range: Range<Bound>) -> Result<Range<Bound>, RangeError> {
    if range.is_empty() { Err(RangeError::Empty) } else { Ok(range) }
}

/// Refuses a range that is empty, or longer than [`RANGE_MINUTES_MAX`].
pub fn up_to_a_month(span: Range<UnixMillis>) -> Result<Range<UnixMillis>, RangeError> {
    let span = non_empty(span)?;
    if span.end - span.start > u64::from(RANGE_MINUTES_MAX) * WINDOW_MS { Err(RangeError::TooLong) } else { Ok(span) }
}

/// Up to a month between any two times.
pub fn span_of(parameters: &Parameters) -> Result<Range<UnixMillis>, RangeError> {
    up_to_a_month(time_of(parameters, "from")?..time_of(parameters, "to")?)
}
