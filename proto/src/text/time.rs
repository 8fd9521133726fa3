//! Times in requests are epoch seconds, or what [`Moment`] reads without an order of day and month. Times in answers are
//! RFC 3339 in UTC.

use chrono::{DateTime, NaiveDate, SecondsFormat, TimeZone, Utc};

use crate::event_time::UnixMillis;
use crate::text::decimal::{Finer, parse_scaled};
use crate::text::moment::Moment;

/// Milliseconds since the epoch; `None` if `text` is no time, or one before the epoch. Without an offset it is UTC.
pub fn parse_time(text: &str) -> Option<UnixMillis> {
    // Most clicks have whole seconds.
    if let [b'1'..=b'9', ..] = text.as_bytes()
        && let Ok(seconds) = text.parse::<u32>()
    {
        return Some(u64::from(seconds) * 1_000);
    }
    time_in(&Utc, text)
}

/// As [`parse_time`], in a zone. Also `None` if the zone's clocks leave the time out.
pub fn time_in(zone: &impl TimeZone, text: &str) -> Option<UnixMillis> {
    if !text.contains(':') {
        return u64::try_from(parse_scaled(text, 3, Finer::Truncate).ok()?).ok();
    }
    // An unescaped '+' in a query string arrives as a space.
    let moment = Moment::read(text, None).or_else(|_| Moment::read(&text.replace(' ', "+"), None)).ok()?;
    u64::try_from(moment.in_zone(zone)?.timestamp_millis()).ok()
}

/// As [`time_in`], or the moment at which a date begins.
pub fn bound_in(zone: &impl TimeZone, text: &str) -> Option<UnixMillis> {
    let Some(date) = parse_date(text) else { return time_in(zone, text) };
    // The first day of 1970 begins before the epoch east of Greenwich.
    Some(Moment::Date(date).in_zone(zone)?.timestamp_millis().try_into().unwrap_or(0))
}

/// A date alone, from 1970 on.
pub fn parse_date(text: &str) -> Option<NaiveDate> {
    // Requests may have blanks around the dashes of a date.
    let Moment::Date(date) = Moment::read(text, None).ok().or_else(|| text.parse().ok().map(Moment::Date))? else {
        return None;
    };
    (date >= NaiveDate::default()).then_some(date)
}

/// `None` only for times beyond the year 262142.
pub fn to_utc(time_ms: UnixMillis) -> Option<DateTime<Utc>> {
    DateTime::from_timestamp_millis(i64::try_from(time_ms).ok()?)
}

/// A time beyond chrono's range is shown as the latest time that it can hold.
pub fn format_time(time_ms: UnixMillis) -> String {
    to_utc(time_ms).unwrap_or(DateTime::<Utc>::MAX_UTC).to_rfc3339_opts(SecondsFormat::AutoSi, true)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn both_forms_name_the_same_moment() {
        let expected = Some(1_700_000_000_500);
        for text in
            ["1700000000.5", "2023-11-14T22:13:20.5Z", "2023-11-15T00:13:20.500+02:00", "2023-11-15T00:13:20.500 02:00"]
        {
            assert_eq!(parse_time(text), expected, "{text}");
        }
        let whole = Some(1_700_000_000_000);
        for text in ["1700000000", "2023-11-14T22:13:20", "2023-11-14 22:13:20"] {
            assert_eq!(parse_time(text), whole, "{text}");
        }
        assert_eq!(parse_time("2023-11-14T22:13"), Some(1_699_999_980_000));
        for text in ["", "yesterday", "-5", "2023-11-14", "2023-11-14T25:13"] {
            assert_eq!(parse_time(text), None, "{text}");
        }
    }

    proptest! {
        #[test]
        fn what_is_printed_is_read(time_ms in 0_u64..4_000_000_000_000) {
            prop_assert_eq!(parse_time(&format_time(time_ms)), Some(time_ms));
        }

        #[test]
        fn garbage_never_panics(text in ".{0,40}") {
            let _ = parse_time(&text);
        }
    }
}
