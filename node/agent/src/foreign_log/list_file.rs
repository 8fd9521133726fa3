//! Reads a list: a table that needs no header, and may have comments and rows of different lengths.

use anyhow::{Context, ensure};
use clicktally_foreign_logs::header::{HeaderSearch, ROWS_SEARCHED_MAX};
use clicktally_foreign_logs::rows::{CsvQuotes, RawRow, RowEnd, list_cells};
use clicktally_foreign_logs::text::is_error_value;

use super::input::Input;
use super::table_file::LineFile;

/// What begins a line that is a comment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Comments {
    /// `#` and `//`.
    Usual,
    /// Also `;`, as in published lists of addresses.
    AlsoSemicolon,
}

pub struct ListRow {
    /// The number of its first line, from 1.
    pub line: u64,
    /// At least one.
    pub cells: Vec<String>,
    /// True if the row has a spreadsheet's error value, such as `#N/A`. Such a cell is empty in `cells`.
    pub has_error_value: bool,
    text: String,
}

pub struct ListFile {
    rows: LineFile,
    comments: Comments,
    /// Empty until [`ListFile::take_header`].
    header: Vec<String>,
    separator: Option<u8>,
    /// False if a tab at the start of a row ends an empty cell.
    is_indented_by_tabs: bool,
    /// The rows of the current line, in reverse order. Joined files may differ in their line ends.
    pending: Vec<String>,
    line: u64,
}

impl ListFile {
    pub fn of(input: Input, comments: Comments) -> ListFile {
        ListFile {
            rows: LineFile::of(input),
            comments,
            header: Vec::new(),
            separator: None,
            is_indented_by_tabs: true,
            pending: Vec::new(),
            line: 0,
        }
    }

    /// The cells of the rows that may be the header. They end before a row that cannot be read, because that row may be
    /// valid once the header is known.
    pub fn first_rows(mut self) -> Vec<Vec<String>> {
        std::iter::from_fn(|| self.next_row().ok().flatten()).take(ROWS_SEARCHED_MAX).map(|row| row.cells).collect()
    }

    /// Takes the newest row as the header, and returns its names. The separator is the one by which the header has the
    /// `needed` columns. If there is none, any separator still counts.
    pub fn take_header(&mut self, row: ListRow, needed: &[String]) -> &[String] {
        self.header = row.cells;
        let mut search = HeaderSearch::new(needed.to_vec(), CsvQuotes::Doubled);
        let offered = search.offer(&RawRow { line: row.line, bytes: Ok(row.text.clone().into_bytes()) });
        if let Some(header) = offered.ok().flatten().or_else(|| search.end().ok().flatten())
            && let Ok(names) = list_cells(row.text.trim_end(), Some(header.separator))
            && names.len() > 1
            && needed.iter().all(|name| names.contains(name))
        {
            self.is_indented_by_tabs = header.separator != b'\t' || names.first() == needed.first();
            (self.header, self.separator) = (names, Some(header.separator));
            self.rows.cutter.cut_by(RowEnd::CsvOrLine);
            self.rows.cutter.separate_by(header.separator);
        }
        &self.header
    }

    /// Passes over comments, empty rows and repeated headers. `None` after the last row.
    ///
    /// # Errors
    /// The file cannot be read any further, or a row is damaged.
    pub fn next_row(&mut self) -> anyhow::Result<Option<ListRow>> {
        loop {
            while let Some(text) = self.pending.pop() {
                let mut cells = self.cells(&text).with_context(|| self.at(self.line))?;
                if cells.iter().all(String::is_empty) || cells == self.header {
                    continue;
                }
                // Some lists separate their columns by blanks, and there the value has been dropped as a comment.
                let has_error_value = text.contains('#') && text.split([',', ';', '\t', ' ', '"']).any(is_error_value);
                cells.iter_mut().filter(|cell| is_error_value(cell)).for_each(String::clear);
                return Ok(Some(ListRow { line: self.line, cells, has_error_value, text }));
            }
            let Some(RawRow { line, bytes }) = self.rows.next_line()? else { return Ok(None) };
            let bytes = bytes.with_context(|| self.at(line))?;
            self.line = line;
            // A comment may be in any encoding, and joined files have a byte order mark in the middle.
            self.queue(&String::from_utf8_lossy(&bytes).replace('\u{feff}', ""));
        }
    }

    /// The file and the line, for messages.
    pub fn at(&self, line: u64) -> String {
        format!("{}, line {line}", self.rows.input.name())
    }

    /// Lines stay joined only as a whole row with a line end inside a cell, so that stray quotes hide no entry.
    fn queue(&mut self, text: &str) {
        let is_whole = |cells: Vec<String>| {
            cells.len() == self.header.len() && cells.iter().any(|cell| cell.trim_start().contains('\n'))
        };
        let first_line = match text.split_once('\n') {
            None => text,
            Some(_) if self.cells(text).is_ok_and(is_whole) => return self.pending.push(text.to_owned()),
            Some((first_line, _)) => {
                self.rows.cutter.give_back_lines();
                first_line
            }
        };
        self.pending.extend(first_line.rsplit('\r').map(str::to_owned));
    }

    /// A comment has no cells.
    fn cells(&self, text: &str) -> anyhow::Result<Vec<String>> {
        let is_remark = self.comments == Comments::AlsoSemicolon
            && (text.starts_with("; ") || (text.starts_with(';') && self.separator != Some(b';')));
        // Spreadsheets may name their separator.
        if is_remark || text.trim_start().starts_with("//") || text.starts_with("sep=") {
            return Ok(Vec::new());
        }
        let text = if self.is_indented_by_tabs { text.trim() } else { text.trim_end() };
        let is_binary = text.contains(|c: char| c.is_control() && !c.is_ascii_whitespace());
        ensure!(!is_binary, "this is not text: save the file as UTF-8");
        // A row without the header's separator may come from another file.
        let separator = self.separator.filter(|separator| text.as_bytes().contains(separator));
        list_cells(text, separator).ok().context("a quote is not closed")
    }
}
