//! Reads a list as editors and spreadsheets save it: one entry in each line. Unlike a table it needs no header, and
//! may have comments and rows of different lengths.

use std::path::Path;

use anyhow::{Context, ensure};
use clicktally_agent::foreign_log::{Input, LineFile};
use clicktally_foreign_logs::text;
use clicktally_fraud::lists::Range;
use clicktally_proto::limits::USER_ID_BYTES_MAX;

use super::address_columns::{AddressColumns, TakeRange, Title, is_address_like};
use super::json_list::{self, JSON_BYTES_MAX};

const NOT_TEXT: &str = "this is not text: save the file as UTF-8";
const SEPARATORS: [char; 3] = [',', ';', '\t'];
/// The score of an address that a reputation file lists without one.
const SCORE_WORST: u8 = 100;

pub(super) fn read_users(
    key: &str,
    files: &[String],
    mut take: impl FnMut(&str) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    for file in files {
        let mut column = None;
        read_lines(key, open(key, file)?, |line| {
            let row = cells(line, &SEPARATORS)?;
            if row.iter().all(String::is_empty) {
                return Ok(false);
            }
            if column.is_none() {
                column = user_column(&row);
                if column.is_some() {
                    return Ok(false);
                }
            }
            let at = *column.get_or_insert(0);
            let user = row.get(at).filter(|user| !user.is_empty());
            let user = user.with_context(|| format!("column {} is empty", at + 1))?;
            ensure!(user.len() <= USER_ID_BYTES_MAX, "a user id has at most {USER_ID_BYTES_MAX} bytes");
            ensure!(!user.contains(char::REPLACEMENT_CHARACTER), "the user id is not UTF-8: save the file as UTF-8");
            take(user).map(|()| true)
        })?;
    }
    Ok(())
}

/// The column of user ids, if the first row is a header.
fn user_column(first_row: &[String]) -> Option<usize> {
    let is_title = |cell: &String| {
        matches!(cell.replace([' ', '_', '-'], "").to_lowercase().as_str(), "userid" | "userids" | "user" | "users")
    };
    first_row.iter().position(is_title).or(first_row.first()?.eq_ignore_ascii_case("id").then_some(0))
}

pub(super) fn read_scores(
    key: &str,
    files: &[String],
    mut take: impl FnMut(Range, u8) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    let fault = "the column after the address, or the one named score, must be a score from 0 to 100, or empty";
    read_ranges(key, files, &mut |range, score| {
        let score = score.map_or(Some(SCORE_WORST), |score| score.parse().ok().filter(|score| *score <= SCORE_WORST));
        take(range, score.context(fault)?)
    })
}

pub(super) fn read_ranges(key: &str, files: &[String], take: &mut TakeRange<'_>) -> anyhow::Result<()> {
    for file in files {
        let input = open(key, file)?;
        if matches!(input.first_text().trim_ascii_start(), [b'{' | b'[', ..]) {
            let json = input.whole_text(JSON_BYTES_MAX).with_context(|| format!("fraud.{key}"))?;
            json_list::read(&String::from_utf8_lossy(&json), take).with_context(|| format!("fraud.{key}: {file}"))?;
        } else {
            let mut table = AddressTable { separators: SEPARATORS.into(), header: None, columns: None };
            read_lines(key, input, |line| table.read(line, take))?;
        }
    }
    Ok(())
}

struct AddressTable {
    separators: Vec<char>,
    header: Option<Vec<String>>,
    /// Known from the first entry on.
    columns: Option<AddressColumns>,
}

impl AddressTable {
    /// Returns whether the line is an entry.
    fn read(&mut self, line: &str, take: &mut TakeRange<'_>) -> anyhow::Result<bool> {
        // Some lists begin their comments with a semicolon, and spreadsheets may name their separator.
        if (line.starts_with(';') && self.separators != [';']) || line.starts_with("; ") || line.starts_with("sep=") {
            return Ok(false);
        }
        let mut row = cells(line, &self.separators)?;
        // Files that were joined repeat their header.
        if row.iter().all(String::is_empty) || self.header.as_ref() == Some(&row) {
            return Ok(false);
        }
        if self.header.is_none() && self.columns.is_none() && is_header(&row) {
            // A spreadsheet quotes a value only if it holds the file's own separator.
            if row.len() > 1 {
                self.separators.retain(|separator| line.contains(*separator));
            }
            self.header = Some(row);
            return Ok(false);
        }
        for cell in row.iter_mut().filter(|cell| cell.contains(" - ")) {
            *cell = cell.replace(" - ", "-");
        }
        // Some lists separate their columns by spaces.
        if row[0].contains(' ') && is_address_like(&row[0]) {
            let words: Vec<String> = row[0].split_whitespace().map(str::to_owned).collect();
            row.splice(..1, words);
        }
        let of_header = || self.header.as_ref().map(|header| AddressColumns::of(&words_of(header), &row));
        let (range, score) = self.columns.get_or_insert_with(|| of_header().unwrap_or_default()).read(&row)?;
        take(range, score).map(|()| true)
    }
}

fn is_header(first_row: &[String]) -> bool {
    let is_word = first_row[0].starts_with(char::is_alphabetic) && !first_row[0].contains(['.', ':']);
    let has_address = first_row.iter().flat_map(|cell| cell.split(' ')).any(is_address_like);
    !has_address && (is_word || first_row.iter().any(|cell| Title::of(cell).is_some()))
}

/// Splits a header such as `first last name`, and keeps `IP address`.
fn words_of(header: &[String]) -> Vec<String> {
    match header {
        [line] if Title::of(line).is_none() && line.split(' ').next().and_then(Title::of).is_some() => {
            line.split_whitespace().map(str::to_owned).collect()
        }
        _ => header.to_vec(),
    }
}

fn open(key: &str, file: &str) -> anyhow::Result<Input> {
    Input::open(Path::new(file)).with_context(|| format!("fraud.{key}"))
}

/// `read` returns whether the line is an entry.
fn read_lines(key: &str, input: Input, mut read: impl FnMut(&str) -> anyhow::Result<bool>) -> anyhow::Result<()> {
    let file = input.name().to_owned();
    let (mut lines, mut has_entries) = (LineFile::of(input), false);
    while let Some(row) = lines.next_line().with_context(|| format!("fraud.{key}"))? {
        let place = || format!("fraud.{key}: {file}, line {}", row.line);
        let bytes = row.bytes.with_context(place)?;
        // Files that were joined may differ in their line ends, and have a byte order mark in the middle. A comment may
        // be in any encoding.
        for line in String::from_utf8_lossy(&text::utf8(&bytes)).split('\r') {
            has_entries |= read(line.trim_start_matches('\u{feff}')).with_context(place)?;
        }
    }
    if !has_entries {
        tracing::warn!(file, "a list of fraud.{key} has no entries");
    }
    Ok(())
}

/// Splits at separators outside quotes, and drops a comment.
fn cells(line: &str, separators: &[char]) -> anyhow::Result<Vec<String>> {
    let mut rest = line.trim_end();
    ensure!(!rest.contains(|c: char| c.is_control() && c != '\t'), NOT_TEXT);
    let mut row = Vec::new();
    if rest.trim_start().starts_with("//") {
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
        let end = rest.find(separators).unwrap_or(rest.len());
        let plain = &rest[..end];
        let comment = if plain.starts_with('#') { Some(0) } else { plain.find(" #") };
        row.push(cell + plain[..comment.unwrap_or(end)].trim());
        if comment.is_some() || end == rest.len() {
            return Ok(row);
        }
        rest = &rest[end + 1..];
    }
}
