//! The periods that the rows of a report are about, in local time. Pure.

use chrono::{Datelike, NaiveDate};
use chrono_tz::Tz;
use clicktally_proto::delivery::{LocalDay, LocalTime};
use clicktally_proto::event_time::Minute;

use crate::catalogue::time_zone::local_time_over;
use crate::queries::minute_range::MinuteRange;

const DAY_MINUTES: u32 = 24 * 60;
const HOUR_MINUTES: u32 = 60;
/// More than a month of minutes, and more than five years of hours.
pub const PERIODS_MAX: usize = 50_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Granularity {
    Minute,
    Hour,
    Day,
    /// From Monday, as in ISO 8601.
    Week,
    Month,
    /// The whole range.
    Total,
}

impl Granularity {
    pub const ALL: [Granularity; 6] = [
        Granularity::Minute,
        Granularity::Hour,
        Granularity::Day,
        Granularity::Week,
        Granularity::Month,
        Granularity::Total,
    ];

    pub fn name(self) -> &'static str {
        match self {
            Granularity::Minute => "minute",
            Granularity::Hour => "hour",
            Granularity::Day => "day",
            Granularity::Week => "week",
            Granularity::Month => "month",
            Granularity::Total => "total",
        }
    }

    /// The first minute after the period that `at` is in.
    fn end(self, at: Minute, local: &LocalTime) -> Minute {
        match self {
            Granularity::Minute => Minute(at.0 + 1),
            Granularity::Hour => Minute(at.0 + HOUR_MINUTES - local.minute(at) % HOUR_MINUTES),
            Granularity::Day => local.begins(local.day(at).next()),
            Granularity::Week => {
                // Day 0 was a Thursday.
                let LocalDay(day) = local.day(at);
                local.begins(LocalDay(day + 7 - (day + 3) % 7))
            }
            Granularity::Month => {
                let LocalDay(day) = local.day(at);
                let date = NaiveDate::from_epoch_days(day.cast_signed()).unwrap_or_default();
                local.begins(LocalDay(day - date.day0() + u32::from(date.num_days_in_month())))
            }
            Granularity::Total => Minute(u32::MAX),
        }
    }
}

/// The begin of each period, and the end of the last one. The first and the last are cut to the range. `None`: there
/// are more than [`PERIODS_MAX`].
pub fn bounds(range: MinuteRange, granularity: Granularity, zone: Tz) -> Option<Vec<Minute>> {
    let days = (range.to.0 - range.from.0) / DAY_MINUTES + 3;
    let local = local_time_over(zone, Minute(range.from.0.saturating_sub(DAY_MINUTES)), days)?;
    let mut bounds = vec![range.from];
    let mut at = range.from;
    while at < range.to {
        if bounds.len() > PERIODS_MAX {
            return None;
        }
        at = granularity.end(at, &local).clamp(Minute(at.0 + 1), range.to);
        bounds.push(at);
    }
    Some(bounds)
}

#[cfg(test)]
mod tests {
    use clicktally_database::reports::sums::quarters::is_kept_by_quarter;
    use clicktally_proto::text::time::parse_time;

    use super::*;

    fn of(from: &str, to: &str, granularity: Granularity, zone: &str) -> Vec<Minute> {
        let at = |text: &str| Minute::of(parse_time(text).unwrap());
        bounds(MinuteRange { from: at(from), to: at(to) }, granularity, zone.parse().unwrap()).unwrap()
    }

    fn lengths(bounds: &[Minute]) -> Vec<u32> {
        bounds.windows(2).map(|pair| pair[1].0 - pair[0].0).collect()
    }

    #[test]
    fn days_of_a_change_of_clocks_have_23_or_25_hours() {
        let days = of("2026-03-27T23:00", "2026-03-30T22:00", Granularity::Day, "Europe/Berlin");
        assert_eq!(lengths(&days), [24 * 60, 23 * 60, 24 * 60]);
        let days = of("2026-10-23T22:00", "2026-10-26T23:00", Granularity::Day, "Europe/Berlin");
        assert_eq!(lengths(&days), [24 * 60, 25 * 60, 24 * 60]);
        // At midnight clocks go to one.
        let days = of("2026-03-27T22:00", "2026-03-30T21:00", Granularity::Day, "Asia/Beirut");
        assert_eq!(lengths(&days), [24 * 60, 23 * 60, 24 * 60]);
    }

    #[test]
    fn hours_begin_when_a_clock_there_shows_a_full_hour() {
        let hours = of("2026-12-01T00:00", "2026-12-01T03:00", Granularity::Hour, "Asia/Kolkata");
        assert_eq!(lengths(&hours), [30, 60, 60, 30]);
        // Clocks of Lord Howe Island go back by half an hour at two.
        let hours = of("2026-04-04T14:00", "2026-04-04T17:30", Granularity::Hour, "Australia/Lord_Howe");
        assert_eq!(lengths(&hours), [60, 30, 60, 60]);
    }

    #[test]
    fn what_is_not_whole_is_cut_to_the_range() {
        let days = of("2026-12-01T10:07", "2026-12-03T00:01", Granularity::Day, "UTC");
        assert_eq!(lengths(&days), [833, 1_440, 1]);
        assert_eq!(lengths(&of("2026-12-01T10:07", "2026-12-01T10:09", Granularity::Minute, "UTC")), [1, 1]);
    }

    #[test]
    fn weeks_begin_on_monday_and_months_on_the_first_in_local_time() {
        // From Friday, 23 October, in Berlin. Clocks go back on Sunday.
        let weeks = of("2026-10-22T22:00", "2026-11-02T23:00", Granularity::Week, "Europe/Berlin");
        assert_eq!(lengths(&weeks), [3 * 1_440 + 60, 7 * 1_440, 1_440]);
        let months = of("2027-12-30T18:30", "2028-03-01T18:30", Granularity::Month, "Asia/Kolkata");
        assert_eq!(lengths(&months), [1_440, 31 * 1_440, 29 * 1_440, 1_440]);
        assert_eq!(lengths(&of("2026-01-01T00:07", "2027-01-01T00:07", Granularity::Total, "UTC")), [365 * 1_440]);
    }

    #[test]
    fn the_days_of_every_time_zone_outlast_minutes() {
        let at = |text: &str| Minute::of(parse_time(text).unwrap());
        let year = MinuteRange { from: at("2026-01-01T00:00"), to: at("2027-01-01T00:00") };
        for zone in chrono_tz::TZ_VARIANTS {
            for begin in bounds(year, Granularity::Day, zone).unwrap() {
                let by_quarter = begin.0.is_multiple_of(15) && is_kept_by_quarter(begin);
                assert!(begin.0.is_multiple_of(HOUR_MINUTES) || by_quarter, "{zone}: {begin:?}");
            }
        }
    }

    #[test]
    fn a_range_of_too_many_minutes_is_refused() {
        let range = |minutes: u32| MinuteRange { from: Minute(29_000_000), to: Minute(29_000_000 + minutes) };
        let count = |minutes, granularity| bounds(range(minutes), granularity, Tz::UTC).map(|bounds| bounds.len() - 1);
        assert_eq!(count(50_000, Granularity::Minute), Some(PERIODS_MAX));
        assert_eq!(count(50_001, Granularity::Minute), None);
        assert!(count(3 * 366 * 1_440, Granularity::Hour).is_some());
    }
}
