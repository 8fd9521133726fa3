//! The one parser of dates and times. It returns what the text says, and its caller supplies the zone.

use std::fmt;

use chrono::format::{Parsed, StrftimeItems, parse_and_remainder};
use chrono::{
    DateTime, Datelike, FixedOffset, NaiveDate, NaiveDateTime, NaiveTime, SecondsFormat, TimeDelta, TimeZone,
};

/// A blank of a pattern also matches nothing. So these need a year of four digits, or `Jan 2027` would be a day of the year 27.
const WHOLE_YEAR: [&str; 7] =
    ["%Y-%m-%d", "%Y/%m/%d", "%Y.%m.%d", "%d %B %Y", "%B %d, %Y", "%B %d %Y", "%A, %B %d, %Y"];
const NAMED_MONTH: [&str; 2] = ["%d/%B/%Y", "%d-%B-%Y"];
const DAY_FIRST: [&str; 3] = ["%d/%m/%Y", "%d.%m.%Y", "%d-%m-%Y"];
const MONTH_FIRST: [&str; 3] = ["%m/%d/%Y", "%m.%d.%Y", "%m-%d-%Y"];
const YEAR_FIRST: [&str; 3] = ["%y/%m/%d", "%y.%m.%d", "%y-%m-%d"];
/// The first that fits counts, so a longer pattern precedes its own beginning.
const CLOCKS: [&str; 6] = ["%I:%M:%S%.f %p", "%I:%M %p", "%I %p", "%H:%M:%S%.f", "%H:%M", "%H"];
/// Between a date and its time: access logs write a colon, and Microsoft Advertising writes a bar.
const TIME_MARKS: [char; 5] = ['T', 't', ':', ',', '|'];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Moment {
    Date(NaiveDate),
    /// A time without an offset.
    Local(NaiveDateTime),
    Instant(DateTime<FixedOffset>),
}

/// How a date such as `01/02/2027` is read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DateOrder {
    DayFirst,
    MonthFirst,
    /// As in `27/02/01`.
    YearFirst,
}

/// What one date shows of the order of its file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OrderHint {
    /// The other order gives no date.
    Only(DateOrder),
    /// Both orders give the same date, or it has dots, which are written day first.
    LikelyDayFirst,
    /// As `26/12/25`, with its first and its last number.
    DayOrYearFirst(u32, u32),
    Ambiguous,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MomentFault {
    NotATime,
    /// The date is in digits and does not begin with a whole year, and the caller gave no order.
    NeedsOrder(OrderHint),
}

impl Moment {
    /// Reads a date, which a time of day and an offset may follow. A year of two digits is in this century.
    ///
    /// # Errors
    /// Without an `order`, every date in digits fails unless it begins with a whole year. So a stream of such dates does not
    /// work from the 13th of a month, only to fail on the 1st.
    pub fn read(text: &str, order: Option<DateOrder>) -> Result<Moment, MomentFault> {
        if let Ok(instant) = DateTime::parse_from_rfc3339(text) {
            return Ok(Moment::Instant(instant));
        }
        let (date, rest) = date_of(text, order)?;
        if rest.trim().is_empty() {
            return Ok(Moment::Date(date));
        }
        let clock = rest.strip_prefix(TIME_MARKS).unwrap_or(rest);
        let moment = if rest.starts_with(['T', 't']) { Moment::by_clock(date, clock) } else { Moment::on(date, clock) };
        moment.ok_or(MomentFault::NotATime)
    }

    /// A time of day on a date: `15`, `15:00`, `3 PM` or `15:00:25.5+01:00`. The end of a range such as `09:00-12:00` is no offset.
    pub fn on(date: NaiveDate, text: &str) -> Option<Moment> {
        let is_clock =
            |part: &str| part.trim().split(':').all(|digits| digits.len() <= 2) && part.matches(':').count() <= 1;
        let is_range = text.split_once('-').is_some_and(|(begin, end)| is_clock(begin) && is_clock(end));
        Moment::by_clock(date, text).filter(|_| !is_range)
    }

    fn by_clock(date: NaiveDate, text: &str) -> Option<Moment> {
        let (time, rest) = CLOCKS.into_iter().find_map(|pattern| {
            let mut parsed = Parsed::new();
            let rest = parse_and_remainder(&mut parsed, text, StrftimeItems::new(pattern)).ok()?;
            parsed.set_minute(parsed.minute().unwrap_or(0).into()).ok()?;
            Some((parsed.to_naive_time().ok()?, rest.trim()))
        })?;
        let local = date.and_time(time);
        if rest.is_empty() {
            return Some(Moment::Local(local));
        }
        local.and_local_timezone(offset_of(rest)?).single().map(Moment::Instant)
    }

    /// A date gives the moment at which it begins. If clocks go back, a local time gives the earlier of its two moments.
    /// `None`: the zone's clocks leave the time out.
    pub fn in_zone(self, zone: &impl TimeZone) -> Option<DateTime<FixedOffset>> {
        let at = |local: NaiveDateTime| zone.from_local_datetime(&local).earliest().map(|time| time.fixed_offset());
        match self {
            Moment::Instant(instant) => Some(instant),
            Moment::Local(local) => at(local),
            // Some zones skip midnight when their clocks go forward.
            Moment::Date(date) => (0..2).find_map(|hour| at(date.and_time(NaiveTime::MIN + TimeDelta::hours(hour)))),
        }
    }
}

/// By ISO 8601.
impl fmt::Display for Moment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Moment::Date(date) => date.fmt(f),
            Moment::Local(local) => local.format("%Y-%m-%dT%H:%M:%S%.f").fmt(f),
            Moment::Instant(instant) => f.write_str(&instant.to_rfc3339_opts(SecondsFormat::AutoSi, true)),
        }
    }
}

/// The date with which the text begins, and the rest of the text.
fn date_of(text: &str, order: Option<DateOrder>) -> Result<(NaiveDate, &str), MomentFault> {
    let by = |patterns: &[&str]| patterns.iter().find_map(|pattern| NaiveDate::parse_and_remainder(text, pattern).ok());
    let year_last = |patterns: &[&str]| {
        let (date, rest) = by(patterns)?;
        Some((if (0..100).contains(&date.year()) { date.with_year(date.year() + 2_000)? } else { date }, rest))
    };
    if let Some(found) = by(&WHOLE_YEAR).filter(|(date, _)| date.year() >= 1_000).or_else(|| year_last(&NAMED_MONTH)) {
        return Ok(found);
    }
    let year_first = by(&YEAR_FIRST).filter(|(_, rest)| !rest.starts_with(|next: char| next.is_ascii_digit()));
    let hint = match (order, year_last(&DAY_FIRST), year_last(&MONTH_FIRST)) {
        (Some(DateOrder::DayFirst), found, _) | (Some(DateOrder::MonthFirst), _, found) => {
            return found.ok_or(MomentFault::NotATime);
        }
        (Some(DateOrder::YearFirst), ..) => return year_first.ok_or(MomentFault::NotATime),
        (None, None, None) => return Err(MomentFault::NotATime),
        (None, Some((date, _)), None) => year_first.map_or(OrderHint::Only(DateOrder::DayFirst), |(other, _)| {
            OrderHint::DayOrYearFirst(date.day(), other.day())
        }),
        (None, None, Some(_)) => OrderHint::Only(DateOrder::MonthFirst),
        (None, one, other) if one == other || by(&["%d.%m.%Y"]).is_some() => OrderHint::LikelyDayFirst,
        (None, ..) => OrderHint::Ambiguous,
    };
    Err(MomentFault::NeedsOrder(hint))
}

/// Reads `Z`, `UTC`, `+01`, `-0800`, `+05:30` or `GMT+5:30`.
pub fn offset_of(text: &str) -> Option<FixedOffset> {
    let name = ["UTC", "GMT", "Z"]
        .into_iter()
        .find(|name| text.get(..name.len()).is_some_and(|head| head.eq_ignore_ascii_case(name)));
    let signed = text[name.map_or(0, str::len)..].trim();
    if name.is_some() && signed.is_empty() {
        return FixedOffset::east_opt(0);
    }
    let digits = signed.strip_prefix(['+', '-', '−'])?;
    let (hours, minutes) = digits.split_once([':', ' ']).or_else(|| digits.split_at_checked(2)).unwrap_or((digits, ""));
    let number = |digits: &str| digits.parse::<u8>().ok().filter(|number| *number < 60).map(i32::from);
    let seconds = 3_600 * number(hours)? + 60 * if minutes.is_empty() { 0 } else { number(minutes)? };
    FixedOffset::east_opt(if signed.starts_with('+') { seconds } else { -seconds })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_text_gives_a_date_a_local_time_or_an_instant() {
        for (expected, texts) in [
            ("2026-12-01", &["2026-12-1", "2026/12/01", "12/1/26", "Dec 1, 2026", "01-Dec-26", "1 December 2026"][..]),
            (
                "2026-12-01T15:00:00",
                &["2026-12-01 15:00", "12/01/2026, 3:00\u{202f}PM", "2026-12-01 3pm", "2026-12-01|15"],
            ),
            ("2026-12-01T00:30:00", &["12/1/2026 12:30:00 AM", "Tue, Dec 1, 2026 0:30"]),
            ("2026-12-01T15:00:00+05:30", &["2026-12-01 15:00 GMT+5:30", "01/Dec/2026:15:00:00 +0530"]),
            (
                "2026-12-01T15:00:00Z",
                &["2026-12-01 15:00:00 UTC", "2026-12-01T15:00z", "2026-12-01T15:00-00:00", "2026-12-01 15:00:00+00"],
            ),
        ] {
            for text in texts {
                let read = Moment::read(text, Some(DateOrder::MonthFirst));
                assert_eq!(read.map(|moment| moment.to_string()).as_deref(), Ok(expected), "{text}");
            }
        }
        for text in [
            "13/1/2026",
            "Jan 2027",
            "Dec 1 15:04:25",
            "1 Dec 23:10",
            "2026-12-01 09:00-12:00",
            "2026-12-01 15:00 PM",
            "2026-12-01 3:00 p.m.",
            "2026-12-01 24:00",
            "2026-12-01 9:00 PST",
        ] {
            assert_eq!(Moment::read(text, Some(DateOrder::MonthFirst)), Err(MomentFault::NotATime), "{text}");
        }
    }

    #[test]
    fn a_date_that_ends_with_its_year_needs_an_order() {
        for (text, hint) in [
            ("31-12-2026", OrderHint::Only(DateOrder::DayFirst)),
            ("12/31/26 3:00 PM", OrderHint::Only(DateOrder::MonthFirst)),
            ("01.02.2027", OrderHint::LikelyDayFirst),
            ("1/1/2027", OrderHint::LikelyDayFirst),
            ("1/2/2027 14:00:00.5", OrderHint::Ambiguous),
            ("26-12-25", OrderHint::DayOrYearFirst(26, 25)),
            ("26/12/01 14:00", OrderHint::DayOrYearFirst(26, 1)),
            ("26.12.25", OrderHint::DayOrYearFirst(26, 25)),
        ] {
            assert_eq!(Moment::read(text, None), Err(MomentFault::NeedsOrder(hint)), "{text}");
        }
        let year_first = |text| Moment::read(text, Some(DateOrder::YearFirst)).map(|moment| moment.to_string());
        assert_eq!(year_first("26/12/01 14:00").as_deref(), Ok("2026-12-01T14:00:00"));
        assert_eq!(year_first("01/02/2015"), Err(MomentFault::NotATime));
    }
}
