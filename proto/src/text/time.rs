//! Times in requests are RFC 3339, the same without an offset (UTC) or without seconds, or epoch seconds. Times in
//! answers are RFC 3339 in UTC.

use chrono::{DateTime, NaiveDateTime, SecondsFormat, Utc};

use crate::event_time::UnixMillis;
use crate::text::decimal::{Finer, parse_scaled};

/// Times without an offset are UTC.
const WITHOUT_OFFSET: [&str; 4] = ["%Y-%m-%dT%H:%M:%S%.f", "%Y-%m-%dT%H:%M", "%Y-%m-%d %H:%M:%S%.f", "%Y-%m-%d %H:%M"];

/// Milliseconds since the epoch; `None` if `text` is no time, or one before the epoch.
pub fn parse_time(text: &str) -> Option<UnixMillis> {
    // Most clicks have whole seconds.
    if let [b'1'..=b'9', ..] = text.as_bytes()
        && let Ok(seconds) = text.parse::<u32>()
    {
        return Some(u64::from(seconds) * 1_000);
    }
    let millis = if text.contains(':') {
        moment(text)?.timestamp_millis()
    } else {
        parse_scaled(text, 3, Finer::Truncate).ok()?
    };
    u64::try_from(millis).ok()
}

fn moment(text: &str) -> Option<DateTime<Utc>> {
    // An unescaped '+' in a query string arrives as a space.
    let restored = text.contains(' ').then(|| text.replace(' ', "+"));
    if let Ok(moment) = DateTime::parse_from_rfc3339(restored.as_deref().unwrap_or(text)) {
        return Some(moment.to_utc());
    }
    without_offset(text).map(|moment| moment.and_utc())
}

/// `None` unless the text is a date with a time, and has no offset.
pub fn without_offset(text: &str) -> Option<NaiveDateTime> {
    WITHOUT_OFFSET.into_iter().find_map(|form| NaiveDateTime::parse_from_str(text, form).ok())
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
