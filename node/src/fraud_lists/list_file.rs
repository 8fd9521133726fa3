//! Reads a list as editors and spreadsheets save it: one entry in each line, in UTF-8 or UTF-16.

use std::fs::File;
use std::io::{BufRead, BufReader, Read};

use anyhow::{Context, bail, ensure};

const LINE_UNITS_MAX: usize = 64 << 10;
const NOT_TEXT: &str = "this is not text: save the file uncompressed, as UTF-8";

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
        let mut lines = Lines::open(file).with_context(|| format!("fraud.{key}: cannot read {file}"))?;
        let (mut column, mut is_empty) = (None, true);
        let mut read = || -> anyhow::Result<()> {
            while let Some(line) = lines.read()? {
                let mut row = cells(&line, entries)?;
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
        read().with_context(|| format!("fraud.{key}: {file}, line {}", lines.number))?;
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

/// Lines that end in LF, CRLF or CR.
struct Lines {
    reader: BufReader<File>,
    /// Decodes a unit, if the file is UTF-16.
    utf16: Option<fn([u8; 2]) -> u16>,
    is_after_cr: bool,
    /// Of the line that was read last, from 1.
    number: u64,
}

impl Lines {
    fn open(file: &str) -> std::io::Result<Lines> {
        let mut reader = BufReader::new(File::open(file)?);
        let utf16: Option<fn([u8; 2]) -> u16> = match reader.fill_buf()? {
            [0xff, 0xfe, ..] | [1..=0xff, 0, ..] => Some(u16::from_le_bytes),
            [0xfe, 0xff, ..] | [0, 1..=0xff, ..] => Some(u16::from_be_bytes),
            _ => None,
        };
        Ok(Lines { reader, utf16, is_after_cr: false, number: 0 })
    }

    fn read(&mut self) -> anyhow::Result<Option<String>> {
        self.number += 1;
        let mut units = Vec::with_capacity(64);
        loop {
            let Some(unit) = self.unit()? else {
                if units.is_empty() {
                    return Ok(None);
                }
                break;
            };
            match (unit, std::mem::replace(&mut self.is_after_cr, unit == 0x0d)) {
                (0x0a, true) => {}
                (0x0a | 0x0d, _) => break,
                _ if units.len() == LINE_UNITS_MAX => bail!("the line is too long: write one entry in each line"),
                _ => units.push(unit),
            }
        }
        if self.utf16.is_some() {
            return String::from_utf16(&units).ok().map(Some).context(NOT_TEXT);
        }
        // A comment or a further column may be in another encoding.
        let bytes: Vec<u8> = units.into_iter().map(|unit| unit.to_le_bytes()[0]).collect();
        Ok(Some(String::from_utf8_lossy(&bytes).into_owned()))
    }

    fn unit(&mut self) -> anyhow::Result<Option<u16>> {
        let Some(&first) = self.reader.fill_buf()?.first() else { return Ok(None) };
        self.reader.consume(1);
        let Some(decode) = self.utf16 else { return Ok(Some(first.into())) };
        let mut second = [0];
        self.reader.read_exact(&mut second).context(NOT_TEXT)?;
        Ok(Some(decode([first, second[0]])))
    }
}
