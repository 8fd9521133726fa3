//! The time zone of a file's local times, from an option or from the title rows of the file.

use std::fmt;
use std::str::FromStr;

use chrono::{DateTime, FixedOffset};
use chrono_tz::{TZ_VARIANTS, Tz};
use clicktally_proto::text::moment::{Moment, offset_of};
use thiserror::Error;

const TITLE_WORDS: [&str; 4] = ["time zone", "timezone", "time_zone", "zeitzone"];
const TITLE_MARKS: [char; 8] = [',', ';', '\t', '"', '(', ')', ' ', '\r'];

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

    /// The zone that a row above the header names, if any.
    pub fn of_title(row: &str) -> Option<Zone> {
        let words = |text| str::split(text, TITLE_MARKS).map(|word| word.trim_matches([':', '.', '=']));
        // An abbreviation such as EST is also a zone of the database, but without the summer time that people mean by it.
        let named = words(row).filter(|word| word.contains('/')).find_map(|word| word.parse().ok());
        let row = row.to_lowercase();
        let value = TITLE_WORDS.into_iter().find_map(|word| Some(row.split_once(word)?.1));
        let value = value.map(|value| value.trim_matches(|c| TITLE_MARKS.contains(&c) || c == ':' || c == '='));
        named.or_else(|| {
            let value = value.filter(|value| !value.is_empty())?;
            let near = words(value).find_map(offset_of);
            let is_universal = value.contains("universal time");
            Some(offset_of(value).or(near.filter(|_| is_universal)).map_or(Zone::Vague(near), Zone::Offset))
        })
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
            ("Date range,12/1/2026 - 12/3/2026", None),
        ] {
            assert_eq!(Zone::of_title(title), expected, "{title}");
        }
    }
}
