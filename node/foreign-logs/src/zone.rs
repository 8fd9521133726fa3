//! The time zone of a file's local times, from an option, or from a column's name, a title or a footer of the file.

use std::collections::BTreeSet;
use std::fmt;
use std::str::FromStr;
use std::sync::LazyLock;

use chrono::{DateTime, FixedOffset, NaiveDate, TimeZone};
use chrono_tz::{OffsetName, TZ_VARIANTS, Tz};
use clicktally_proto::text::moment::{Moment, offset_of};
use thiserror::Error;

const LABELS: [&str; 7] =
    ["time zone", "timezone", "time_zone", "zeitzone", "times are in ", "times in ", "dates are in "];
const CELL_ENDS: [char; 4] = [',', ';', '\t', '"'];

/// Such as `EST` and `CEST`, from the time zone database.
static ABBREVIATIONS: LazyLock<BTreeSet<String>> = LazyLock::new(|| {
    let seasons = [1, 7].into_iter().filter_map(|month| NaiveDate::from_ymd_opt(2026, month, 1));
    let offsets = seasons.flat_map(|date| TZ_VARIANTS.iter().map(move |zone| zone.offset_from_utc_date(&date)));
    offsets.filter_map(|offset| offset.abbreviation().map(str::to_uppercase)).collect()
});

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Zone {
    Named(Tz),
    Offset(FixedOffset),
    /// A title such as `(GMT-08:00) Pacific Time` or `PST`, which leaves summer time open. Its offset, or else UTC, is near
    /// enough for whole days only.
    Vague(Option<FixedOffset>),
}

#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("write a name of the IANA time zone database, such as Europe/Berlin, or an offset, such as +05:30")]
pub struct UnknownZone;

impl Zone {
    pub const UTC: Zone = Zone::Named(Tz::UTC);

    /// The zone that a title or a footer gives after a label such as `Time zone`.
    pub fn of_title(row: &str) -> Option<Zone> {
        let row = row.to_lowercase();
        let rest = LABELS.into_iter().find_map(|label| Some(row.split_once(label)?.1))?;
        let value = rest
            .split(CELL_ENDS)
            .map(|cell| cell.trim_matches([' ', ':', '=', '.', '\r']))
            .find(|cell| !cell.is_empty())?;
        let near = || value.split(['(', ')', ' ']).find_map(offset_of);
        let universal = near().filter(|_| value.contains("universal time")).map(Zone::Offset);
        Some(Zone::exactly(value).or(universal).unwrap_or_else(|| Zone::Vague(near())))
    }

    /// The zone of a title such as `Delivery (Asia/Kolkata)` or `Delivery (GMT+05:30)`.
    pub fn in_brackets(row: &str) -> Option<Zone> {
        let mut texts = row.split('(').skip(1).filter_map(|rest| Some(rest.split_once(')')?.0));
        texts.find_map(|text| Zone::exactly(text).filter(|_| text.starts_with(char::is_alphabetic) && text.len() > 3))
    }

    /// The zone in the name of a column of times, such as `Time (America/New_York)`, `time_utc` or `Hour (PT)`.
    pub fn of_column(name: &str) -> Option<Zone> {
        let upper = name.to_uppercase();
        let words = || upper.split(|sign: char| !sign.is_alphanumeric());
        let offset = || {
            let rest = &upper[upper.find("UTC").or(upper.find("GMT"))?..];
            let signed = offset_of(rest.split([')', ']']).next()?);
            signed.or_else(|| words().find_map(|word| offset_of(word).filter(|_| word != "Z")))
        };
        let in_brackets = upper.split(['(', '[', ')', ']']).nth(1).unwrap_or_default().trim();
        let is_vague = || {
            words().any(|word| word == "LOCAL" || ABBREVIATIONS.contains(word))
                || ABBREVIATIONS.contains(&in_brackets.replace('T', "ST"))
                || in_brackets.ends_with("ZONE")
                || name.contains(" Time)")
        };
        let exact = Zone::exactly(&name.replace(['[', ']'], " ")).filter(|_| name.len() > 1);
        let exact = exact.or_else(|| offset().or(offset_of(in_brackets)).map(Zone::Offset));
        exact.or_else(|| is_vague().then_some(Zone::Vague(None)))
    }

    /// An abbreviation such as EST is also a zone of the database, but without the summer time that people mean by it.
    fn exactly(text: &str) -> Option<Zone> {
        let named = text.split(['(', ')', ' ']).filter(|word| word.contains('/')).find_map(|word| word.parse().ok());
        named.or_else(|| offset_of(text.trim_matches(['(', ')'])).map(Zone::Offset))
    }

    /// See [`Moment::in_zone`].
    pub fn place(self, moment: Moment) -> Option<DateTime<FixedOffset>> {
        match self {
            Zone::Named(zone) => moment.in_zone(&zone),
            Zone::Offset(offset) | Zone::Vague(Some(offset)) => moment.in_zone(&offset),
            Zone::Vague(None) => moment.in_zone(&Tz::UTC),
        }
    }
}

impl FromStr for Zone {
    type Err = UnknownZone;

    fn from_str(name: &str) -> Result<Zone, UnknownZone> {
        let named = TZ_VARIANTS.into_iter().find(|zone| zone.name().eq_ignore_ascii_case(name));
        named.map(Zone::Named).or_else(|| offset_of(name).map(Zone::Offset)).ok_or(UnknownZone)
    }
}

impl fmt::Display for Zone {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Zone::Named(zone) => zone.fmt(f),
            Zone::Offset(offset) | Zone::Vague(Some(offset)) => offset.fmt(f),
            Zone::Vague(None) => Tz::UTC.fmt(f),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_title_gives_its_zone_and_a_label_is_no_fixed_offset() {
        for (title, expected) in [
            ("Report time zone,America/Los_Angeles,,", Some("America/Los_Angeles".parse().unwrap())),
            ("Delivery by hour (Asia/Kolkata)", Some(Zone::Named(Tz::Asia__Kolkata))),
            ("\"Time Zone: UTC+05:30\";;", Some(Zone::Offset(offset_of("+0530").unwrap()))),
            ("Time Zone: (GMT-08:00) Pacific Time (US & Canada); Tijuana", Some(Zone::Vague(offset_of("-08")))),
            ("Timezone\tEST", Some(Zone::Vague(None))),
            ("All times are in PST", Some(Zone::Vague(None))),
            ("Time zone: UTC,Currency: USD", offset_of("Z").map(Zone::Offset)),
            ("Report (GMT+05:30)", offset_of("+0530").map(Zone::Offset)),
            ("Orders of the Europe/London shop (-12)", None),
            ("Date range,12/1/2026 - 12/3/2026", None),
        ] {
            assert_eq!(Zone::of_title(title).or_else(|| Zone::in_brackets(title)), expected, "{title}");
        }
    }
}
