//! The days that invoices are for.

use std::fmt;
use std::str::FromStr;

use chrono::{Datelike, Months, NaiveDate};
use clicktally_database::Day;
use thiserror::Error;

#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("'{0}' is not a period: write a month as YYYY-MM, or two days as YYYY-MM-DD..YYYY-MM-DD")]
pub struct NotAPeriod(String);

/// Days in UTC, both inclusive.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Period {
    first: Day,
    last: Day,
}

impl Period {
    /// `None` if the last day is before the first.
    pub fn new(first: Day, last: Day) -> Option<Period> {
        (first <= last).then_some(Period { first, last })
    }

    pub fn first(self) -> Day {
        self.first
    }

    pub fn last(self) -> Day {
        self.last
    }

    /// The service period of a day: this period, or the day's own month if the day is before this period.
    pub(crate) fn of(self, day: Day) -> Period {
        if day >= self.first { self } else { month_of(day.date()).unwrap_or(Period { first: day, last: day }) }
    }
}

pub(crate) fn month_of(day: NaiveDate) -> Option<Period> {
    let first = day.with_day(1)?;
    Period::new(first.into(), first.checked_add_months(Months::new(1))?.pred_opt()?.into())
}

impl FromStr for Period {
    type Err = NotAPeriod;

    fn from_str(text: &str) -> Result<Period, NotAPeriod> {
        let found = match text.split_once("..") {
            Some((first, last)) => first.parse().ok().zip(last.parse().ok()).and_then(|(a, b)| Period::new(a, b)),
            None => format!("{text}-01").parse::<Day>().ok().and_then(|day| month_of(day.date())),
        };
        found.ok_or_else(|| NotAPeriod(text.to_owned()))
    }
}

impl fmt::Display for Period {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}..{}", self.first, self.last)
    }
}
