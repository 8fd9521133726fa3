//! The time of a row, by what holds for its whole file: the format, the zone, and the order of day and month.

use std::collections::BTreeSet;

use chrono::{DateTime, FixedOffset, NaiveDate, NaiveDateTime, NaiveTime};
use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::text::moment::{DateOrder, Moment, OrderHint};
use thiserror::Error;

use crate::time_format::{TimeFault, TimeFormat};
use crate::zone::Zone;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct TimeRules {
    pub format: TimeFormat,
    /// `None`: neither an option nor the file names one, and local times are UTC.
    pub zone: Option<Zone>,
    pub order: Option<DateOrder>,
    /// The times are in a column with a name such as `date`.
    pub has_date_column: bool,
    /// The date of a file that has only times of day, or no times at all.
    pub date: Option<NaiveDate>,
}

impl TimeRules {
    /// `title` is the zone of the title rows. `time` and `hour` are the names of those columns. An option wins over a zone
    /// of the file, and an exact zone in a column's name over the title.
    pub fn take_header(&mut self, title: Option<Zone>, time: Option<&str>, hour: Option<&str>) {
        self.has_date_column = time.is_some_and(|name| !name.to_lowercase().contains("timestamp"));
        let named = time.into_iter().chain(hour.filter(|_| self.has_date_column)).find_map(Zone::of_column);
        let of_file = if matches!(named, Some(Zone::Vague(_))) { title.or(named) } else { named.or(title) };
        self.zone = self.zone.or(of_file.filter(|_| self.format != TimeFormat::Utc));
    }

    /// `hour` is the cell of a column of hours, if the table has one. It completes a date, which a spreadsheet may have
    /// saved with the time 00:00.
    pub fn moment(&self, text: &str, hour: Option<&str>) -> Result<Moment, TimeFault> {
        let read = self.microsoft_hour(text).unwrap_or_else(|| self.format.read(text, self.order));
        if let (Err(fault), Some(date)) = (read, self.date)
            && !matches!(fault, TimeFault::NeedsOrder(_))
        {
            return time_on(date, text.trim()).ok_or(fault);
        }
        let moment = read?;
        let local = local_time(moment);
        if self.date.is_some_and(|date| date != local.date()) {
            return Err(TimeFault::OtherDate);
        }
        let Some(hour) = hour.filter(|_| local.time() == NaiveTime::MIN) else { return Ok(moment) };
        let whole = self.format.read(hour, self.order).ok().filter(|moment| !matches!(moment, Moment::Date(_)));
        match (moment, whole.or_else(|| time_on(local.date(), hour))) {
            (Moment::Date(_), completed) => completed.ok_or(TimeFault::NoHour),
            (Moment::Local(_), completed) if self.has_date_column => completed.ok_or(TimeFault::NoHour),
            // The hours may be those of another zone, or the timestamps may be dates.
            (_, Some(completed)) if completed != Moment::Local(local) && completed != moment => {
                Err(TimeFault::OtherHour)
            }
            _ => Ok(moment),
        }
    }

    /// Microsoft Advertising writes an hour as `2020-03-15|7` or `3/15/2020 12:00:00 AM|7`. The hour is in UTC: the zone in
    /// the title of its report only decides which days the report has.
    fn microsoft_hour(&self, text: &str) -> Option<Result<Moment, TimeFault>> {
        let (date, hour) = text.trim().split_once('|').filter(|(_, hour)| hour.len() <= 2)?;
        let (date, order) =
            date.strip_suffix(" 12:00:00 AM").map_or((date, self.order), |date| (date, Some(DateOrder::MonthFirst)));
        Some(self.format.read(&format!("{date} {hour}:00:00Z"), order))
    }

    /// Refuses a date alone.
    pub fn instant(&self, moment: Moment) -> Result<DateTime<FixedOffset>, TimeFault> {
        match (moment, self.zone.unwrap_or(Zone::UTC)) {
            (Moment::Date(_), _) => Err(TimeFault::DateAlone),
            (Moment::Local(_), Zone::Vague(_)) => Err(TimeFault::VagueZone),
            (_, zone) => zone.place(moment).ok_or(TimeFault::LeftOut),
        }
    }

    /// Rounds down to milliseconds.
    pub fn time_ms(&self, text: &str, hour: Option<&str>) -> Result<UnixMillis, TimeFault> {
        Ok(self.instant(self.moment(text, hour)?)?.timestamp_millis().cast_unsigned())
    }
}

/// The time as its text has it, in whichever zone. A date is its midnight.
pub fn local_time(moment: Moment) -> NaiveDateTime {
    match moment {
        Moment::Date(date) => date.into(),
        Moment::Local(local) => local,
        Moment::Instant(instant) => instant.naive_local(),
    }
}

fn time_on(date: NaiveDate, text: &str) -> Option<Moment> {
    begin_of_range(date, text).or_else(|| Moment::on(date, text))
}

/// Revive writes an hour as `15:00 - 15:59`.
fn begin_of_range(date: NaiveDate, text: &str) -> Option<Moment> {
    let (begin, end) = text.split_once(['-', '–'])?;
    let (Moment::Local(begin), Moment::Local(end)) = (Moment::on(date, begin)?, Moment::on(date, end)?) else {
        return None;
    };
    matches!((end - begin).num_minutes().rem_euclid(24 * 60), 59 | 60).then_some(Moment::Local(begin))
}

/// The dates of a file do not settle the order of day and month.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum OrderFault {
    #[error("no date shows whether the day or the month is first, as in line {0}: pass --date-order dmy or mdy")]
    Ambiguous(u64),
    #[error("no date shows whether the day or the year is first, as in line {0}: pass --date-order dmy or ymd")]
    DayOrYear(u64),
    #[error(
        "the date in line {0} has the day first, and that in line {1} the month: correct one, or pass --date-order"
    )]
    Mixed(u64, u64),
    #[error("the date in line {0} has another order than --date-order: correct the option, or leave it out")]
    Contradicted(u64),
}

/// Settles the order of day, month and year from all dates of a file. It notes the first line with each hint.
#[derive(Debug, Default)]
pub struct OrderSearch {
    day_first: Option<u64>,
    month_first: Option<u64>,
    likely_day_first: Option<u64>,
    ambiguous: Option<u64>,
    day_or_year_first: Option<u64>,
    /// The first and the last numbers of the dates with that hint. Each set has at most 31.
    numbers: [BTreeSet<u32>; 2],
}

impl OrderSearch {
    pub fn offer(&mut self, line: u64, hint: OrderHint) {
        let first = match hint {
            OrderHint::Only(DateOrder::DayFirst) => &mut self.day_first,
            OrderHint::Only(DateOrder::MonthFirst) => &mut self.month_first,
            OrderHint::Only(DateOrder::YearFirst) | OrderHint::Ambiguous => &mut self.ambiguous,
            OrderHint::LikelyDayFirst => &mut self.likely_day_first,
            OrderHint::DayOrYearFirst(first, last) => {
                self.numbers[0].insert(first);
                self.numbers[1].insert(last);
                &mut self.day_or_year_first
            }
        };
        first.get_or_insert(line);
    }

    pub fn has_hint(&self) -> bool {
        self.year_last().or(self.day_or_year_first).is_some()
    }

    fn year_last(&self) -> Option<u64> {
        self.day_first.or(self.month_first).or(self.likely_day_first).or(self.ambiguous)
    }

    /// `asked` is the order of an option. `None`: no date needs an order.
    pub fn order(&self, asked: Option<DateOrder>) -> Result<Option<DateOrder>, OrderFault> {
        // A file has more different days than years.
        let may_be_years = self.year_last().is_none() && self.numbers[0].len() <= self.numbers[1].len();
        match (asked, self.day_or_year_first, self.year_last()) {
            (None, Some(line), _) if may_be_years => return Err(OrderFault::DayOrYear(line)),
            (Some(DateOrder::YearFirst), None, Some(line)) => return Err(OrderFault::Contradicted(line)),
            _ => {}
        }
        match (self.day_first.or(self.day_or_year_first), self.month_first, self.ambiguous) {
            (Some(line), None, _) if asked == Some(DateOrder::MonthFirst) => Err(OrderFault::Contradicted(line)),
            (None, Some(line), _) if asked == Some(DateOrder::DayFirst) => Err(OrderFault::Contradicted(line)),
            _ if asked.is_some() => Ok(asked),
            (Some(one), Some(other), _) => Err(OrderFault::Mixed(one, other)),
            (None, Some(_), _) => Ok(Some(DateOrder::MonthFirst)),
            (None, None, Some(line)) => Err(OrderFault::Ambiguous(line)),
            _ => Ok(self.has_hint().then_some(DateOrder::DayFirst)),
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::time_format::{END_MS, FIRST_MS, TIME_FORMATS};

    impl TimeFormat {
        fn parse(self, text: &str) -> Result<UnixMillis, TimeFault> {
            TimeRules { format: self, ..TimeRules::default() }.time_ms(text, None)
        }
    }

    #[test]
    fn a_date_beside_an_hour_is_a_time_of_the_zone() {
        let rules = TimeRules { zone: "America/Los_Angeles".parse().ok(), ..TimeRules::default() };
        for hour in ["15", "15:00:00", "3 PM", "15:00 - 15:59", "3:00 PM–4:00 PM", "2026-12-01 15:00", "18:00 -0500"]
        {
            assert_eq!(rules.time_ms("2026-12-01", Some(hour)), Ok(1_796_166_000_000), "{hour}");
        }
        for hour in ["", "24", "06-12", "3:00 - 4:00 PM"] {
            assert_eq!(rules.time_ms("2026-12-01", Some(hour)), Err(TimeFault::NoHour), "{hour}");
        }
        assert_eq!(rules.time_ms("2026-03-08", Some("2")), Err(TimeFault::LeftOut));
        assert_eq!(rules.time_ms("2026-12-01T00:00:00Z", Some("15")), Err(TimeFault::OtherHour));
        let of_dates = TimeRules { has_date_column: true, ..rules };
        assert_eq!(of_dates.time_ms("2026-12-01 00:00:00", Some("15")), Ok(1_796_166_000_000));
        assert_eq!(rules.time_ms("20261201", None), Err(TimeFault::DateAlone));
    }

    #[test]
    fn a_date_that_may_begin_with_its_year_is_read_day_first_only_if_other_dates_show_that() {
        let order = |dates: &str, asked| {
            let mut search = OrderSearch::default();
            for (line, date) in (1..).zip(dates.split(' ')) {
                let Err(TimeFault::NeedsOrder(hint)) = TimeFormat::Auto.parse(date) else { panic!("{date}") };
                search.offer(line, hint);
            }
            search.order(asked)
        };
        for dates in ["26/12/25", "26/12/24 26/12/25", "26.12.31 27.01.01", "26-12-24 26-12-25"] {
            assert_eq!(order(dates, None), Err(OrderFault::DayOrYear(1)), "{dates}");
            assert_eq!(order(dates, Some(DateOrder::YearFirst)), Ok(Some(DateOrder::YearFirst)), "{dates}");
            assert_eq!(order(dates, Some(DateOrder::MonthFirst)), Err(OrderFault::Contradicted(1)), "{dates}");
        }
        for dates in ["25/12/26 26/12/26", "31/12/26 01/01/27", "25/12/2026"] {
            assert_eq!(order(dates, None), Ok(Some(DateOrder::DayFirst)), "{dates}");
        }
        assert_eq!(order("25/12/2026", Some(DateOrder::YearFirst)), Err(OrderFault::Contradicted(1)));
    }

    #[test]
    fn times_of_real_logs_are_understood() {
        for text in [
            "2019-11-24 00:00:12.345678+00:00",
            "2019-11-24T00:00:12.345678Z",
            "2019-11-24 01:00:12.345678+0100",
            "2019-11-24 00:00:12.345678",
            "2019-11-24T00:00:12.345",
            "1574553612.345678",
            "1574553612345",
            "1574553612345678",
            "1574553612345678901",
        ] {
            assert_eq!(TimeFormat::Auto.parse(text), Ok(1_574_553_612_345), "{text}");
        }
        assert_eq!(TimeFormat::Auto.parse("20191124000012"), Ok(1_574_553_612_000));
        assert_eq!(TimeFormat::Auto.parse("1574553612"), Ok(1_574_553_612_000));
        assert_eq!(TimeFormat::Auto.parse("[10/Oct/2000:13:55:36 -0700]"), Ok(971_211_336_000));
    }

    #[test]
    fn what_is_no_time_or_lies_outside_of_the_years_is_refused() {
        for text in ["yesterday", "", "1e9", "-1574553612", "+1574553612", "NaN", "inf", "1574553612.", ".5", "٣"] {
            assert_eq!(TimeFormat::Auto.parse(text), Err(TimeFault::NotATime), "{text}");
        }
        for text in
            ["0", "1", "20191324000012", "99999999999999999999999", "1999-12-31T23:59:59Z", "2100-01-01 00:00:00"]
        {
            assert_eq!(TimeFormat::Auto.parse(text), Err(TimeFault::OutOfRange), "{text}");
        }
        let long = format!("1574553612.{}", "0".repeat(1_000_000));
        assert_eq!(TimeFormat::Auto.parse(&long), Err(TimeFault::NotATime));
    }

    #[test]
    fn a_named_format_takes_nothing_else() {
        assert_eq!(TimeFormat::Compact.parse("20261128140025"), Ok(1_795_874_425_000));
        assert_eq!(
            TimeFormat::EpochMillis.parse("20261128140025"),
            Err(TimeFault::NotOfFormat(TimeFormat::EpochMillis)),
            "it would be the year 2612"
        );
        assert_eq!(
            TimeFormat::EpochSeconds.parse("1574553612345"),
            Err(TimeFault::NotOfFormat(TimeFormat::EpochSeconds))
        );
        assert_eq!(
            TimeFormat::Rfc3339.parse("2019-11-24T00:00:12"),
            Err(TimeFault::NotOfFormat(TimeFormat::Rfc3339)),
            "no zone"
        );
        assert_eq!("epoch-ns".parse::<TimeFormat>(), Ok(TimeFormat::EpochNanos));
        assert!("unix".parse::<TimeFormat>().unwrap_err().to_string().contains("epoch-s, epoch-ms"));
    }

    proptest! {
        #[test]
        fn a_time_written_in_a_format_is_read_back(time_ms in FIRST_MS..END_MS) {
            let time = DateTime::from_timestamp_millis(time_ms.cast_signed()).unwrap();
            let second_ms = time_ms / 1_000 * 1_000;
            for (text, format, expected) in [
                (time.format("%Y-%m-%dT%H:%M:%S%.3fZ").to_string(), TimeFormat::Rfc3339, time_ms),
                (time.format("%Y-%m-%d %H:%M:%S%.6f").to_string(), TimeFormat::Utc, time_ms),
                (time.format("%d/%b/%Y:%H:%M:%S +0000").to_string(), TimeFormat::AccessLog, second_ms),
                (time.format("%Y%m%d%H%M%S").to_string(), TimeFormat::Compact, second_ms),
                (format!("{}.{:03}", time_ms / 1_000, time_ms % 1_000), TimeFormat::EpochSeconds, time_ms),
                (time_ms.to_string(), TimeFormat::EpochMillis, time_ms),
                ((time_ms * 1_000 + 999).to_string(), TimeFormat::EpochMicros, time_ms),
                ((time_ms * 1_000_000 + 1).to_string(), TimeFormat::EpochNanos, time_ms),
            ] {
                prop_assert_eq!(format.parse(&text), Ok(expected), "{}", &text);
                prop_assert_eq!(TimeFormat::Auto.parse(&text), Ok(expected), "auto: {}", &text);
            }
        }

        #[test]
        fn no_text_panics(text in ".{0,80}", number in any::<u128>()) {
            for (_, format) in TIME_FORMATS {
                let _ = format.parse(&text);
                let _ = format.parse(&number.to_string());
            }
        }
    }
}
