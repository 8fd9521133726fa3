//! Reads a list as editors and spreadsheets save it: one entry in each line. Unlike a table it needs no header, and
//! may have comments and rows of different lengths.

use std::path::Path;

use anyhow::{Context, ensure};
use clicktally_agent::foreign_log::{Input, LineFile};
use clicktally_foreign_logs::text;

const NOT_TEXT: &str = "this is not text: save the file as UTF-8";

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Entries {
    Addresses,
    Users,
}

impl Entries {
    /// Whether a header has this name for the column of entries.
    fn is_title(self, cell: &str) -> bool {
        let titles = match self {
            Entries::Addresses => &["ip", "ips", "ipaddress", "address", "cidr", "network", "range", "prefix"][..],
            Entries::Users => &["userid", "userids", "user", "users"],
        };
        titles.contains(&cell.replace([' ', '_', '-'], "").to_lowercase().as_str())
    }

    /// The column of entries, if the first row is a header.
    fn column_in(self, first_row: &[String]) -> Option<usize> {
        let first = first_row.first()?;
        let is_word = first.starts_with(char::is_alphabetic) && !first.contains(['.', ':']);
        let is_header = if self == Entries::Users { first.eq_ignore_ascii_case("id") } else { is_word };
        // In a row with an address, "ip" is a value.
        let may_be_header = self == Entries::Users || is_word;
        first_row.iter().position(|cell| may_be_header && self.is_title(cell)).or(is_header.then_some(0))
    }
}

/// Calls `take` with each entry of the files, and with the column after it.
pub(super) fn read_entries(
    key: &str,
    files: &[String],
    entries: Entries,
    mut take: impl FnMut(&str, Option<&str>) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    for file in files {
        let mut lines = LineFile::of(Input::open(Path::new(file)).with_context(|| format!("fraud.{key}"))?);
        let (mut column, mut is_empty) = (None, true);
        let mut read = |bytes: &[u8]| -> anyhow::Result<()> {
            // Files that were joined may differ in their line ends, and a comment may be in any encoding.
            for line in String::from_utf8_lossy(&text::utf8(bytes)).split('\r') {
                let mut row = cells(line, entries)?;
                if row.iter().all(String::is_empty) {
                    continue;
                }
                if column.is_none() {
                    column = entries.column_in(&row);
                    if column.is_some() {
                        continue;
                    }
                }
                let at = *column.get_or_insert(0);
                // Some lists of addresses separate their columns by spaces.
                let spaced = row.get(at).filter(|cell| entries == Entries::Addresses && cell.contains(' '));
                if let Some(cell) = spaced.map(|cell| cell.replace(" - ", "-")) {
                    row.splice(at..=at, cell.split_whitespace().map(str::to_owned));
                }
                let cell = |at: usize| row.get(at).map(String::as_str).filter(|cell| !cell.is_empty());
                take(cell(at).with_context(|| format!("column {} is empty", at + 1))?, cell(at + 1))?;
                is_empty = false;
            }
            Ok(())
        };
        while let Some(row) = lines.next_line().with_context(|| format!("fraud.{key}"))? {
            let taken = row.bytes.map_err(anyhow::Error::from).and_then(|bytes| read(&bytes));
            taken.with_context(|| format!("fraud.{key}: {file}, line {}", row.line))?;
        }
        if is_empty {
            tracing::warn!(file, "a list of fraud.{key} has no entries");
        }
    }
    Ok(())
}

/// Splits at commas, semicolons and tabs outside quotes, and drops a comment.
fn cells(line: &str, entries: Entries) -> anyhow::Result<Vec<String>> {
    // Files that were joined have a byte order mark in the middle.
    let mut rest = line.trim_start_matches('\u{feff}').trim_end();
    ensure!(!rest.contains(|c: char| c.is_control() && c != '\t'), NOT_TEXT);
    let mut row = Vec::new();
    if rest.trim_start().starts_with("//") || (entries == Entries::Addresses && rest.starts_with(';')) {
        return Ok(row);
    }
    loop {
        rest = rest.trim_start_matches(|c: char| c.is_whitespace() && (c != '\t' || row.is_empty()));
        let mut cell = String::new();
        let quote = rest.chars().next().filter(|first| matches!(first, '"' | '\''));
        // A doubled quote stands for one.
        while let Some(quote) = quote.filter(|quote| rest.starts_with(*quote)) {
            let Some((inside, after)) = rest[1..].split_once(quote) else {
                ensure!(!row.is_empty(), "a quote is not closed");
                return Ok(row);
            };
            cell.push_str(inside);
            cell.extend(after.starts_with(quote).then_some(quote));
            rest = after;
        }
        let end = rest.find([',', ';', '\t']).unwrap_or(rest.len());
        let plain = &rest[..end];
        let comment = if plain.starts_with('#') { Some(0) } else { plain.find(" #") };
        row.push(cell + plain[..comment.unwrap_or(end)].trim());
        if comment.is_some() || end == rest.len() {
            return Ok(row);
        }
        rest = &rest[end + 1..];
    }
}
