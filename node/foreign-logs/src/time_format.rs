//! How a log writes its times. All formats take the years 2000 to 2099 only: a unit that is mistaken for another gives a
//! time far outside of these years.

use std::fmt;
use std::str::FromStr;

use chrono::{DateTime, Datelike, NaiveDate, NaiveDateTime};
use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::text::moment::{DateOrder, Moment, MomentFault, OrderHint};
use thiserror::Error;

/// 2000-01-01T00:00:00Z, inclusive.
pub const FIRST_MS: UnixMillis = 946_684_800_000;
/// 2100-01-01T00:00:00Z, exclusive.
pub const END_MS: UnixMillis = 4_102_444_800_000;

/// The range of [`TimeFormat::Compact`] as a number.
const COMPACT_FIRST: u64 = 20_000_101_000_000;
const COMPACT_END: u64 = 21_000_101_000_000;

/// Within the years above, a number has one meaning: seconds < milliseconds < compact < microseconds < nanoseconds.
const _: () = assert!(
    END_MS / 1_000 < FIRST_MS
        && END_MS < COMPACT_FIRST
        && COMPACT_END < FIRST_MS * 1_000
        && END_MS * 1_000 < FIRST_MS * 1_000_000
);

/// The longest text of a time.
const TEXT_BYTES_MAX: usize = 64;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum TimeFormat {
    /// Whichever of the others fits. At most one does.
    #[default]
    Auto,
    /// `2026-11-28T14:00:25.5Z`, `2026-11-28 14:00:25+01:00`.
    Rfc3339,
    /// The same without a zone. It is UTC, whatever the title of a table says.
    Utc,
    /// `28/Nov/2026:14:00:25 +0100`, as access logs write it; also with a fraction.
    AccessLog,
    /// `20261128140025` (yyyyMMddHHmmss), or its date alone.
    Compact,
    /// Since the Unix epoch, whole or with a fraction.
    EpochSeconds,
    EpochMillis,
    EpochMicros,
    EpochNanos,
}

/// By their names on the command line.
pub const TIME_FORMATS: [(&str, TimeFormat); 9] = [
    ("auto", TimeFormat::Auto),
    ("rfc3339", TimeFormat::Rfc3339),
    ("utc", TimeFormat::Utc),
    ("access-log", TimeFormat::AccessLog),
    ("compact", TimeFormat::Compact),
    ("epoch-s", TimeFormat::EpochSeconds),
    ("epoch-ms", TimeFormat::EpochMillis),
    ("epoch-us", TimeFormat::EpochMicros),
    ("epoch-ns", TimeFormat::EpochNanos),
];

#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("there is no time format '{0}'; the formats are {names}", names = TIME_FORMATS.map(|(name, _)| name).join(", "))]
pub struct UnknownTimeFormat(String);

impl FromStr for TimeFormat {
    type Err = UnknownTimeFormat;

    fn from_str(name: &str) -> Result<TimeFormat, UnknownTimeFormat> {
        let found = TIME_FORMATS.iter().find(|(known, _)| *known == name);
        found.map(|(_, format)| *format).ok_or_else(|| UnknownTimeFormat(name.to_owned()))
    }
}

impl fmt::Display for TimeFormat {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// Each message continues "the cell is X, which …".
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
pub enum TimeFault {
    #[error("is not a time: write it as 2026-12-01 14:00, with or without an offset")]
    NotATime,
    #[error("is not a time of the format {0}; --time-format names another")]
    NotOfFormat(TimeFormat),
    #[error("is not a time from 2000 to 2099")]
    OutOfRange,
    #[error("may have the day, the month or the year first: pass --date-order dmy, mdy or ymd")]
    NeedsOrder(OrderHint),
    #[error("is a date without a time of day: add a column named hour or time")]
    DateAlone,
    #[error("has no hour beside it that can be read: write the hour as 15, 15:00 or 3:00 PM, from 0 to 23")]
    NoHour,
    #[error("is not on the day of --date: remove the option, which is for a file without dates")]
    OtherDate,
    #[error("is midnight, beside another hour: write the dates without a time, or remove the column of hours")]
    OtherHour,
    #[error("the clocks of its time zone leave out: check --time-zone")]
    LeftOut,
    #[error("is a local time, and the file names its time zone inexactly: pass --time-zone, such as America/New_York")]
    VagueZone,
}

impl TimeFormat {
    pub fn name(self) -> &'static str {
        TIME_FORMATS.iter().find(|(_, format)| *format == self).map_or("auto", |(name, _)| name)
    }

    /// Rounds a number down to milliseconds.
    pub(crate) fn read(self, text: &str, order: Option<DateOrder>) -> Result<Moment, TimeFault> {
        let text = text.trim();
        let text = text.strip_prefix('[').and_then(|text| text.strip_suffix(']')).unwrap_or(text);
        let unreadable = if self == TimeFormat::Auto { TimeFault::NotATime } else { TimeFault::NotOfFormat(self) };
        if text.len() > TEXT_BYTES_MAX {
            return Err(unreadable);
        }
        let is_in_range = |moment: &Moment| match moment {
            Moment::Date(date) => (2_000..2_100).contains(&date.year()),
            Moment::Local(local) => (2_000..2_100).contains(&local.year()),
            Moment::Instant(instant) => (FIRST_MS..END_MS).contains(&instant.timestamp_millis().cast_unsigned()),
        };
        if since_epoch(text, 1, 1).is_some() {
            let formats = TIME_FORMATS.into_iter().filter(|(_, format)| self == TimeFormat::Auto || self == *format);
            let found = formats.filter_map(|(_, format)| format.of_number(text)).find(is_in_range);
            return found.ok_or(if self == TimeFormat::Auto { TimeFault::OutOfRange } else { unreadable });
        }
        match (self, Moment::read(text, order)) {
            (TimeFormat::Auto, Ok(moment))
            | (TimeFormat::Utc | TimeFormat::AccessLog, Ok(moment @ Moment::Local(_)))
            | (TimeFormat::Rfc3339 | TimeFormat::AccessLog, Ok(moment @ Moment::Instant(_))) => {
                Some(moment).filter(is_in_range).ok_or(TimeFault::OutOfRange)
            }
            (TimeFormat::Auto, Err(MomentFault::NeedsOrder(hint))) => Err(TimeFault::NeedsOrder(hint)),
            _ => Err(unreadable),
        }
    }

    fn of_number(self, text: &str) -> Option<Moment> {
        let (millis, units_per_milli) = match self {
            TimeFormat::Compact if text.len() == 8 => {
                return NaiveDate::parse_from_str(text, "%Y%m%d").ok().map(Moment::Date);
            }
            TimeFormat::Compact if text.len() == 14 => {
                return NaiveDateTime::parse_from_str(text, "%Y%m%d%H%M%S").ok().map(Moment::Local);
            }
            TimeFormat::EpochSeconds => (1_000, 1),
            TimeFormat::EpochMillis => (1, 1),
            TimeFormat::EpochMicros => (1, 1_000),
            TimeFormat::EpochNanos => (1, 1_000_000),
            _ => return None,
        };
        let instant = DateTime::from_timestamp_millis(since_epoch(text, millis, units_per_milli)?)?;
        Some(Moment::Instant(instant.fixed_offset()))
    }
}

/// A decimal number without sign and exponent, times `millis`, divided by `units_per_milli`. A number beyond 64 bits is
/// out of range in every unit.
fn since_epoch(text: &str, millis: u64, units_per_milli: u64) -> Option<i64> {
    let (whole, fraction) = text.split_once('.').unwrap_or((text, "0"));
    let are_digits = |digits: &str| !digits.is_empty() && digits.bytes().all(|byte| byte.is_ascii_digit());
    if !are_digits(whole) || !are_digits(fraction) {
        return None;
    }
    let whole_ms = whole.parse::<u64>().unwrap_or(u64::MAX).saturating_mul(millis) / units_per_milli;
    // Only seconds have a fraction that reaches a millisecond.
    let thousandths = format!("{fraction:0<3}").get(..3).and_then(|digits| digits.parse::<u64>().ok())?;
    let fraction_ms = if millis == 1_000 { thousandths } else { 0 };
    Some(i64::try_from(whole_ms.saturating_add(fraction_ms)).unwrap_or(i64::MAX))
}
