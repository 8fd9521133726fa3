//! Finds the header of a table below its title rows, and with it the separator.
//!
//! The header is the first row that has the columns which the caller needs. Counting separators would be a guess: a
//! title has none, and prices have commas.

use std::borrow::Cow;

use clicktally_proto::click::shared_id::is_no_value;
use thiserror::Error;

use crate::dialect::{CsvQuotes, SEPARATORS, Splitter};
use crate::rows::RawRow;
use crate::skip::SkipReason;
use crate::total_label::TotalLabel;
use crate::zone::Zone;

/// The header is among so many rows that are not blank.
pub const ROWS_SEARCHED_MAX: usize = 20;
/// Characters of a header that a message shows.
const LISTED_CHARACTERS_MAX: usize = 400;

/// What exports call a column, in the order in which the names are tried.
const OTHER_NAMES: [(&str, &[&str]); 3] = [
    ("timestamp", &["click_timestamp", "date_time", "date", "day", "time_period", "time", "hour", "reporting_starts"]),
    ("hour", &["hour_of_day", "time"]),
    ("count", &["impressions"]),
];

/// Whether a cell introduces a time zone, as the name of a column or in a footer.
pub fn is_zone_label(cell: &str) -> bool {
    let labels = ["time zone", "account time zone", "report time zone", "tz", "utc offset", "zeitzone"];
    labels.into_iter().any(|label| is_same_name(label, cell.trim_end_matches(':')))
}

/// Compares names without regard to letter case, blanks, `_` and `-`.
pub fn is_same_name(one: &str, other: &str) -> bool {
    fn letters(name: &str) -> impl Iterator<Item = char> {
        name.chars().filter(|c| !c.is_whitespace() && !matches!(c, '_' | '-')).flat_map(char::to_lowercase)
    }
    letters(one).eq(letters(other))
}

/// The columns with exactly this name, from 0. If there are none, those that spell it otherwise, or have a usual other name.
pub fn places(names: &[String], name: &str) -> Vec<usize> {
    let others = OTHER_NAMES.into_iter().filter(|(ours, _)| *ours == name).flat_map(|(_, others)| others);
    let mut found = [&name].into_iter().chain(others).map(|name| spelt(names, name));
    found.find(|places| !places.is_empty()).unwrap_or_default()
}

fn spelt(names: &[String], name: &str) -> Vec<usize> {
    let is_exact = names.iter().any(|found| found == name);
    let is_meant = |found: &str| is_same_name(found, name) || is_same_name(without_zone(found), name);
    (0..names.len()).filter(|place| if is_exact { names[*place] == name } else { is_meant(&names[*place]) }).collect()
}

/// `Time (UTC)` is the column `Time`.
fn without_zone(name: &str) -> &str {
    let split = name.find(['(', '[']).map(|at| name.split_at(at));
    split.filter(|(_, brackets)| Zone::of_column(brackets).is_some()).map_or(name, |(head, _)| head)
}

/// Names for a message.
pub fn listed(names: &[String]) -> String {
    let all = names.join(", ");
    match all.char_indices().nth(LISTED_CHARACTERS_MAX) {
        Some((end, _)) => format!("{}…", &all[..end]),
        None => all,
    }
}

/// The row that may have been the header cannot be read.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("there is no header: line {line}: {reason}")]
pub struct NoHeader {
    pub line: u64,
    pub reason: SkipReason,
}

/// The names of a table's columns, and how its rows are taken apart.
#[derive(Debug)]
pub struct Header {
    pub line: u64,
    /// Trimmed, and without control characters.
    pub names: Vec<String>,
    pub separator: u8,
    /// The zone that a title row names.
    pub zone: Option<Zone>,
    /// The zone that the latest footer with one has named.
    pub footer_zone: Option<Zone>,
    /// The columns without which a row is no data.
    needed: Vec<usize>,
    is_below_blank: bool,
    /// A column `AM/PM`, which belongs to the time before it.
    half_of_day: Option<usize>,
    /// True if a blank follows a separator. Then the blanks around cells belong to the dialect.
    is_padded: bool,
    splitter: Splitter,
}

impl Header {
    fn new(line: u64, row: &[u8], separator: u8, quotes: CsvQuotes) -> Header {
        let mut splitter = Splitter::new(separator, quotes);
        let name = |cell| String::from_utf8_lossy(cell).replace(char::is_control, " ").trim().to_owned();
        let names: Vec<String> = splitter.cells(row).into_iter().map(name).collect();
        let half_of_day =
            names.iter().rposition(|name| is_same_name(&name.replace('/', ""), "ampm")).filter(|place| *place > 0);
        let is_padded = row.windows(2).any(|pair| pair == [separator, b' ']);
        Header {
            line,
            names,
            separator,
            zone: None,
            footer_zone: None,
            needed: Vec::new(),
            is_below_blank: false,
            half_of_day,
            is_padded,
            splitter,
        }
    }

    /// The cells of a row. Columns without a name may be missing at the end.
    ///
    /// # Errors
    /// The row is empty, is a total or a footer, repeats the header as in joined files, or has another number of cells.
    pub fn cells(&mut self, row: &[u8]) -> Result<Vec<Cow<'_, [u8]>>, SkipReason> {
        let (names, is_padded) = (&self.names, self.is_padded);
        let cells = self.splitter.cells(row);
        let mut filled = cells.iter().map(|cell| cell.trim_ascii()).filter(|cell| !cell.is_empty());
        let Some(first) = filled.next() else {
            self.is_below_blank = true;
            return Err(SkipReason::Blank);
        };
        let further = filled.take(2).count();
        // A name may be "Total", so only a row that cannot be data is taken for a total or a footer.
        let is_empty = |cell: &&[u8]| is_no_value(cell) || cell.trim_ascii().iter().all(|byte| *byte == b'-');
        let is_lacking = |place: &usize| cells.get(*place).is_none_or(is_empty);
        // In a table that needs only one column, such as a list of people to erase, the other cells may still be data.
        let is_no_data = self.needed.len() > 1 && self.needed.iter().any(is_lacking);
        if further <= 1
            && self.needed.len() > 1
            && (is_no_data || str::from_utf8(first).is_ok_and(is_zone_label))
            && let Some(zone) = Zone::of_title(&String::from_utf8_lossy(row))
        {
            self.footer_zone = Some(zone);
            return Err(SkipReason::Total);
        }
        if is_no_data {
            let is_text =
                first.contains(&b' ') && !first[0].is_ascii_digit() && !first.iter().any(|byte| b";\t".contains(byte));
            let is_sentence = is_text && (cells.len() == 1 || first.ends_with(b".") || first.contains(&b':'));
            let is_footer = self.is_below_blank && is_sentence && further == 0;
            if is_footer || TotalLabel::of(first) == Some(TotalLabel::Whole) || first.starts_with("©".as_bytes()) {
                return Err(SkipReason::Total);
            }
        }
        self.is_below_blank = false;
        if !names.get(cells.len()..).is_some_and(|missing| missing.iter().all(String::is_empty)) {
            return Err(SkipReason::FieldCount { found: cells.len(), expected: names.len() });
        }
        if cells.iter().zip(names).all(|(cell, name)| cell.trim_ascii() == name.as_bytes()) {
            return Err(SkipReason::Header);
        }
        let mut cells = Vec::from_iter(
            cells.into_iter().map(|cell| Cow::Borrowed(if is_padded { cell.trim_ascii() } else { cell })),
        );
        if let Some([time, half]) = self.half_of_day.and_then(|place| cells.get_mut(place - 1..=place))
            && time.trim_ascii().last().is_some_and(u8::is_ascii_digit)
        {
            *time = [time.trim_ascii(), half.trim_ascii()].join(&b' ').into();
        }
        Ok(cells)
    }
}

/// Offer it the first rows of a table until it returns a header.
#[derive(Debug)]
pub struct HeaderSearch {
    needed: Vec<String>,
    quotes: CsvQuotes,
    rows: usize,
    /// The row that is most like a header, with its number of needed names and of all names.
    best: Option<((usize, usize), Header)>,
    unreadable: Option<NoHeader>,
    zone: Option<Zone>,
}

impl HeaderSearch {
    pub fn new(needed: Vec<String>, quotes: CsvQuotes) -> HeaderSearch {
        HeaderSearch { needed, quotes, rows: 0, best: None, unreadable: None, zone: None }
    }

    /// The header may lack needed names: it is then the nearest miss, for the caller's message.
    ///
    /// # Errors
    /// As [`HeaderSearch::end`].
    pub fn offer(&mut self, row: &RawRow) -> Result<Option<Header>, NoHeader> {
        match &row.bytes {
            Ok(bytes) if bytes.iter().all(|byte| byte.is_ascii_whitespace() || SEPARATORS.contains(byte)) => {
                return Ok(None);
            }
            Ok(bytes) => {
                for separator in SEPARATORS {
                    self.consider(Header::new(row.line, bytes, separator, self.quotes));
                }
                let title = String::from_utf8_lossy(bytes);
                self.zone = Zone::of_title(&title).or(self.zone).or_else(|| Zone::in_brackets(&title));
            }
            Err(reason) => {
                self.unreadable.get_or_insert_with(|| NoHeader { line: row.line, reason: reason.clone() });
            }
        }
        self.rows += 1;
        if self.rows >= ROWS_SEARCHED_MAX || self.is_decided() { self.end() } else { Ok(None) }
    }

    /// The nearest miss of a table that has ended. `None` if it has only blank rows.
    ///
    /// # Errors
    /// No row has a needed name, and one could not be read.
    pub fn end(&mut self) -> Result<Option<Header>, NoHeader> {
        match (self.best.take(), self.unreadable.take()) {
            (None | Some(((0, _), _)), Some(fault)) => Err(fault),
            (best, _) => Ok(best.map(|(_, header)| header)),
        }
    }

    fn consider(&mut self, mut header: Header) {
        header.zone = self.zone;
        header.needed = self.needed.iter().filter_map(|name| places(&header.names, name).first().copied()).collect();
        let score = (header.needed.len(), header.names.iter().filter(|name| !name.is_empty()).count());
        if self.best.as_ref().is_none_or(|(best, _)| score > *best) {
            self.best = Some((score, header));
        }
    }

    /// A row of words with only some of the needed names is a wrong header, and a live log must report that at once.
    /// A row such as `Timestamp,2026-12-01` is a title.
    fn is_decided(&self) -> bool {
        self.best.as_ref().is_some_and(|((found, names), header)| {
            let has_number = header.names.iter().any(|name| name.starts_with(|c: char| c.is_ascii_digit()));
            let has_own_name = self.needed.iter().any(|name| !spelt(&header.names, name).is_empty());
            *found == self.needed.len() || (has_own_name && *names > 1 && !has_number)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// What the search returns before the table ends.
    fn header_of(text: &str) -> Option<Header> {
        let mut search = HeaderSearch::new(vec!["timestamp".into(), "ad_id".into()], CsvQuotes::Doubled);
        let mut rows = (1..).zip(text.lines()).map(|(line, row)| RawRow { line, bytes: Ok(row.into()) });
        rows.find_map(|row| search.offer(&row).unwrap())
    }

    #[test]
    fn the_header_is_the_first_row_with_the_needed_names() {
        let header = header_of("sep=;\nClicks, all, of, May\nTimestamp;2026-12-01\n;;\n Ad ID ;TIMESTAMP\n").unwrap();
        assert_eq!((header.line, header.separator, listed(&header.names)), (5, b';', "Ad ID, TIMESTAMP".to_owned()));
    }

    #[test]
    fn a_wrong_header_is_returned_without_waiting_for_the_end() {
        assert_eq!(header_of("Report\nad_id\twhen\n").unwrap().names, ["ad_id", "when"]);
        assert_eq!(header_of(&format!("a;b\n{}", "1;2\n".repeat(ROWS_SEARCHED_MAX))).unwrap().names, ["a", "b"]);
    }

    #[test]
    fn only_a_row_that_cannot_be_data_is_a_total_or_a_footer() {
        let mut header = header_of("Time zone,Asia/Tokyo\nAd ID,Date,Name").unwrap();
        assert_eq!(header.zone, "Asia/Tokyo".parse().ok());
        let rows = [
            "Total,,9",
            "Total: Account,--,9",
            "Total",
            "©2027",
            "Total,1,Total",
            "cut off",
            "",
            "All figures are net",
        ];
        let is_total = rows.map(|row| header.cells(row.as_bytes()) == Err(SkipReason::Total));
        assert_eq!(is_total, [true, true, true, true, false, false, false, true]);
    }

    #[test]
    fn a_row_of_another_length_is_refused_not_shifted() {
        let mut header = header_of("timestamp,ad_id,c,").unwrap();
        for (row, found) in [(&b"1,2"[..], 2), (b"1,2,3,4,", 5), (b"1", 1)] {
            assert_eq!(header.cells(row), Err(SkipReason::FieldCount { found, expected: 4 }));
        }
        assert_eq!(header.cells(b"1,2,3").unwrap().len(), 3);
        assert_eq!(header.cells(b" ,"), Err(SkipReason::Blank));
        assert_eq!(header.cells(b"\xef\xbb\xbftimestamp,ad_id,c,"), Err(SkipReason::Header));
    }
}
