//! The range of a question about fraud, from its parameters. Pure.

use std::ops::Range;

use chrono::NaiveDate;
use clicktally_proto::event_time::{UnixMillis, WINDOW_MS};
use clicktally_proto::text::time::parse_time;

use crate::queries::minute_range::{RANGE_MINUTES_MAX, RangeError};
use crate::text_forms::query_parameters::Parameters;

pub(crate) const DAY_MS: u64 = 24 * 60 * WINDOW_MS;
/// 10000-01-01. A later time is a mistake, such as milliseconds in place of seconds.
const LATEST_MS: UnixMillis = 253_402_300_800_000;

pub(crate) fn bound_of(parameters: &Parameters, name: &str) -> Result<UnixMillis, String> {
    let time_ms = parameters.get(name).and_then(|text| match text.parse::<NaiveDate>() {
        Ok(day) => u64::try_from(day.to_epoch_days()).ok().map(|days| days * DAY_MS),
        Err(_) => parse_time(text),
    });
    let wrong = || format!("{name} must be a day such as 2026-12-01, a time by RFC 3339, or epoch seconds");
    time_ms.filter(|time_ms| *time_ms < LATEST_MS).ok_or_else(wrong)
}

/// `[from, to)`, never empty. Each bound is a day in UTC or a time.
pub(crate) fn span_of(parameters: &Parameters) -> Result<Range<UnixMillis>, String> {
    let span = bound_of(parameters, "from")?..bound_of(parameters, "to")?;
    if span.is_empty() {
        return Err(RangeError::Empty.to_string());
    }
    if span.end - span.start > u64::from(RANGE_MINUTES_MAX) * WINDOW_MS {
        return Err("to may be at most 31 days after from: ask for one month at a time".to_owned());
    }
    Ok(span)
}
