//! Time zones by name, and the offsets from UTC that terms keep of them. Pure.

use chrono::{DateTime, Offset, TimeDelta, TimeZone};
use chrono_tz::{TZ_VARIANTS, Tz};
use clicktally_proto::delivery::LocalTime;
use clicktally_proto::event_time::{Minute, UnixMillis};
use clicktally_proto::text::time::bound_in;

const DAY_MINUTES: u32 = 1_440;
/// Late clicks may be older than the terms.
const DAYS_BEFORE: u32 = 60;
/// With the days ahead, the offsets of every zone still fit a `LocalTime`.
const DAYS_BEFORE_MAX: u32 = 3_660;
/// Offsets are written down for ten years. After that the last one stays, until the terms are set again.
const DAYS_AHEAD: u32 = 3_660;
/// Twice the longest name of a zone. The search for a similar name takes time for each byte.
const ZONE_BYTES_MAX: usize = 64;

/// # Errors
/// Names the zone that may have been meant.
pub(crate) fn zone_of(name: &str) -> Result<Tz, String> {
    if name.len() > ZONE_BYTES_MAX {
        return Err(format!(
            "time_zone is longer than {ZONE_BYTES_MAX} bytes: give an IANA name, such as Europe/Berlin"
        ));
    }
    name.parse().map_err(|_| {
        let nearest = TZ_VARIANTS.iter().min_by_key(|zone| strsim::osa_distance(zone.name(), name));
        let nearest = nearest.map_or("UTC", |zone| zone.name());
        format!("'{name}' is not in the IANA time zone database: did you mean '{nearest}'?")
    })
}

/// The offsets of a zone for terms that apply from `from_ms` on. They begin some weeks ago, or with terms that are dated
/// further back, so that the daily budgets of imported history end at the local midnight of their own season.
pub(super) fn local_time_of(zone: Tz, from_ms: UnixMillis, now_ms: UnixMillis) -> Option<LocalTime> {
    let [first_day, today] = [from_ms.min(now_ms), now_ms].map(|at_ms| Minute::of(at_ms).0 / DAY_MINUTES);
    let days_before = (today - first_day + 1).clamp(DAYS_BEFORE, DAYS_BEFORE_MAX);
    local_time_over(zone, Minute(today.saturating_sub(days_before) * DAY_MINUTES), days_before + DAYS_AHEAD)
}

/// The offsets of a zone over so many days. The first one holds before them as well, and the last one after them.
/// `None`: they change too often.
pub(crate) fn local_time_over(zone: Tz, from: Minute, days: u32) -> Option<LocalTime> {
    let mut known = from.0;
    let mut offsets = vec![(Minute(0), offset(zone, known)?)];
    for _ in 0..days {
        let next = known + DAY_MINUTES;
        if offset(zone, next)? != offset(zone, known)? {
            let changes = first_of_next(zone, known, next)?;
            offsets.push((Minute(changes), offset(zone, changes)?));
        }
        known = next;
    }
    LocalTime::new(zone.name().to_owned(), offsets)
}

/// The minute at which the offset changes between two minutes.
fn first_of_next(zone: Tz, mut before: u32, mut after: u32) -> Option<u32> {
    let former = offset(zone, before)?;
    while after - before > 1 {
        let middle = before + (after - before) / 2;
        if offset(zone, middle)? == former { before = middle } else { after = middle }
    }
    Some(after)
}

/// In minutes.
fn offset(zone: Tz, minute: u32) -> Option<i16> {
    let moment = DateTime::UNIX_EPOCH.naive_utc() + TimeDelta::minutes(minute.into());
    i16::try_from(zone.offset_from_utc_datetime(&moment).fix().local_minus_utc() / 60).ok()
}

/// When terms begin: a time, or the local midnight with which a date begins. Without a zone it is UTC.
///
/// # Errors
/// For people.
pub(super) fn begin_in(zone: Option<&str>, text: &str) -> Result<UnixMillis, String> {
    let zone = zone.and_then(|name| name.parse().ok()).unwrap_or(Tz::UTC);
    bound_in(&zone, text).ok_or_else(|| {
        format!(
            "effective_from '{text}' is not a time in {zone}: write it as 2027-01-01T00:00, or as 2027-01-01T00:00:00Z"
        )
    })
}

#[cfg(test)]
mod tests {
    use clicktally_proto::delivery::LocalDay;

    use super::*;

    #[test]
    fn a_very_long_name_is_refused_without_being_repeated() {
        assert!(zone_of(&"x".repeat(8_000)).unwrap_err().starts_with("time_zone is longer than 64 bytes"));
        assert!(TZ_VARIANTS.iter().all(|zone| zone_of(zone.name()).is_ok()));
    }

    #[test]
    fn offsets_are_those_of_the_database_for_years() {
        // 2027-01-15.
        let now_ms = 1_800_000_000_000;
        let from_ms = bound_in(&Tz::UTC, "2024-03-01T00:00").unwrap();
        let local_time = local_time_of(zone_of("America/New_York").unwrap(), from_ms, now_ms).unwrap();
        let minutes_of = |day: &str| {
            let begins = |text: &str| bound_in(&Tz::UTC, &format!("{text}T00:00")).unwrap() / 60_000 / 1_440;
            let day = u32::try_from(begins(day)).unwrap();
            local_time.begins(LocalDay(day + 1)).0 - local_time.begins(LocalDay(day)).0
        };
        // Clocks change on the second Sunday of March and on the first Sunday of November.
        assert_eq!(
            ["2027-03-13", "2027-03-14", "2027-11-07", "2036-03-09"].map(minutes_of),
            [1_440, 1_380, 1_500, 1_380]
        );
        assert_eq!(["2024-03-10", "2024-11-03"].map(minutes_of), [1_380, 1_500], "the terms are dated back");
        for zone in TZ_VARIANTS {
            assert!(local_time_of(zone, 0, now_ms).is_some(), "{zone}");
        }
    }

    #[test]
    fn a_time_without_an_offset_is_local() {
        let zone = zone_of("Europe/Zurich").unwrap();
        let utc = |text: &str| bound_in(&zone, text).map(clicktally_proto::text::time::format_time);
        assert_eq!(utc("2027-07-01T00:00").as_deref(), Some("2027-06-30T22:00:00Z"));
        assert_eq!(utc("2027-07-01T00:00:00Z").as_deref(), Some("2027-07-01T00:00:00Z"));
        assert_eq!(utc("2027-10-31T02:30").as_deref(), Some("2027-10-31T00:30:00Z"), "the earlier one");
        assert_eq!((utc("2027-03-28T02:30"), utc("tomorrow")), (None, None));
    }

    #[test]
    fn a_misspelt_zone_is_answered_with_the_right_one() {
        assert!(zone_of("America/NewYork").unwrap_err().contains("'America/New_York'"));
    }
}
