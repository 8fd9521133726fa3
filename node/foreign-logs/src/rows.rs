//! Cuts bytes into rows with their line numbers.
//!
//! A row of JSON lines or of an access log is one line. A row of CSV may span lines inside quotes. A row whose quotes
//! are wrong, or that is too long, ends with its first line: a stray quote costs one line, not the rest of the file.
//! Rows come as UTF-8, and places count the bytes of the file.

use crate::dialect::Dialect;
pub use crate::dialect::{CsvQuotes, list_cells};
use crate::log_place::LogPlace;
use crate::skip::SkipReason;
use crate::text::{TextDecoder, TextEncoding};

/// The longest row. Servers limit a request line to some kilobytes, and a click to less.
pub const ROW_BYTES_MAX: usize = 256 << 10;

const BYTE_ORDER_MARK: &[u8] = b"\xef\xbb\xbf";

/// Where a row ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RowEnd {
    Line,
    Csv(CsvQuotes),
    /// As CSV, but a row whose quotes are wrong is its first line. The comments of a list may have any quotes.
    CsvOrLine,
}

/// One row without its line end.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RawRow {
    /// The number of its first line, from 1.
    pub line: u64,
    pub bytes: Result<Vec<u8>, SkipReason>,
}

#[derive(Debug)]
pub struct RowCutter {
    row_end: RowEnd,
    /// Known once the header of a table is found.
    separator: Option<u8>,
    decoder: TextDecoder,
    waiting: Vec<u8>,
    /// Bytes of `waiting` that belong to rows already cut.
    taken: usize,
    /// The place in the file at `taken`.
    place: LogPlace,
    /// The offset in the file behind the last byte that was pushed.
    pushed_to: u64,
    /// `taken` and `place` before the newest row.
    newest: (usize, LogPlace),
    is_at_start: bool,
    has_ended: bool,
    /// A log that was truncated under its writer has NUL bytes in front of the next row.
    passes_nuls: bool,
}

/// What the waiting bytes begin with.
enum Found {
    /// A row of this many bytes, its line end included.
    Row(usize),
    /// A row to refuse. It ends with its first line.
    Refused(SkipReason),
    NotYet,
}

impl RowCutter {
    /// Takes the bytes of a log from `place` on. Behind its first byte, the log is taken to be UTF-8 with LF.
    pub fn new(row_end: RowEnd, place: LogPlace) -> RowCutter {
        let mut decoder = TextDecoder::new();
        if place.offset > 0 {
            decoder.jump();
        }
        RowCutter {
            row_end,
            separator: None,
            decoder,
            waiting: Vec::new(),
            taken: 0,
            place,
            pushed_to: place.offset,
            newest: (0, place),
            is_at_start: place.offset == 0,
            has_ended: false,
            passes_nuls: true,
        }
    }

    /// For a file that was saved whole. NUL bytes are damage there, so they stay in their row.
    pub fn of_saved_file(row_end: RowEnd) -> RowCutter {
        RowCutter { passes_nuls: false, ..RowCutter::new(row_end, LogPlace::START) }
    }

    /// For a file without a byte order mark. Call it before the first bytes are pushed.
    pub fn in_encoding(mut self, encoding: TextEncoding) -> RowCutter {
        self.decoder.named = encoding;
        self
    }

    /// Drops what was pushed, and takes the bytes of the same log from `place` on. The form of the log stays known.
    pub fn go_on_at(&mut self, place: LogPlace) {
        let previous = std::mem::replace(self, RowCutter::new(self.row_end, place).in_encoding(self.decoder.named));
        (self.separator, self.passes_nuls) = (previous.separator, previous.passes_nuls);
        if place.offset > 0 {
            self.decoder = previous.decoder;
            self.decoder.jump();
        }
    }

    /// True once the encoding and the line end are known, which is after the first line.
    pub fn knows_form(&self) -> bool {
        self.decoder.knows_form()
    }

    /// Applies from the next row on.
    pub fn cut_by(&mut self, row_end: RowEnd) {
        self.row_end = row_end;
    }

    /// Until this is called, a comma, a semicolon and a tab each separate the fields of CSV.
    pub fn separate_by(&mut self, separator: u8) {
        self.separator = Some(separator);
    }

    /// Where the next row begins.
    pub fn place(&self) -> LogPlace {
        self.place
    }

    /// The bytes of the newest row, until more are pushed. A row that is too long has only its beginning here.
    pub fn newest_bytes(&self) -> &[u8] {
        &self.waiting[self.newest.0..self.taken]
    }

    /// The newest row without its line end, and not decoded unless it is UTF-16. The identity of a row comes from these bytes.
    pub fn newest_row(&self) -> &[u8] {
        without_line_end(self.newest_bytes())
    }

    /// What was pushed and is not cut yet.
    pub fn waiting_text(&self) -> &[u8] {
        if self.is_at_start { &[] } else { &self.waiting[self.taken..] }
    }

    /// Takes the next bytes. Take the rows out before the next call, or the bytes pile up.
    pub fn push(&mut self, bytes: &[u8]) {
        self.waiting.drain(..self.taken);
        self.taken = 0;
        self.pushed_to += bytes.len() as u64;
        self.decoder.push(bytes, false, &mut self.waiting);
        self.pass_filler();
        self.newest = (self.taken, self.place);
    }

    /// No more bytes follow: a last row needs no line end.
    pub fn end(&mut self) {
        self.has_ended = true;
        self.decoder.push(&[], true, &mut self.waiting);
        self.pass_filler();
    }

    pub fn has_ended(&self) -> bool {
        self.has_ended
    }

    /// `None` if the next row is not complete, or after the last one.
    pub fn next_row(&mut self) -> Option<RawRow> {
        self.skip_rest_of_line()?;
        self.pass_filler();
        let rest = self.waiting_text();
        if rest.is_empty() {
            return None;
        }
        let (length, bytes, is_inside_line) = match self.find(rest) {
            Found::NotYet => return None,
            Found::Row(length) => (length, Ok(self.decoder.decoded(without_line_end(&rest[..length]))), false),
            Found::Refused(reason) => match line_end(rest) {
                Some(end) => (end, Err(reason), false),
                None => (rest.len(), Err(reason), !self.has_ended),
            },
        };
        self.newest = (self.taken, self.place);
        let row = RawRow { line: self.place.line, bytes };
        self.take(length);
        self.place.is_inside_line = is_inside_line;
        Some(row)
    }

    /// Gives back all lines of the newest row but its first: the row made no sense, so perhaps two stray quotes have
    /// joined rows that do. Call it before the next bytes are pushed.
    pub fn give_back_lines(&mut self) {
        if let Some(first) = line_end(self.newest_bytes()) {
            (self.taken, self.place) = self.newest;
            self.take(first);
        }
    }

    fn take(&mut self, length: usize) {
        let text = &self.waiting[self.taken..self.taken + length];
        self.place.line += memchr::memchr_iter(b'\n', text).count() as u64;
        // UTF-16 may end in half a character.
        self.place.offset = (self.place.offset + self.decoder.bytes_in_file(text)).min(self.pushed_to);
        self.taken += length;
    }

    /// Passes the byte order mark, once enough bytes are there to know it, and NUL bytes.
    fn pass_filler(&mut self) {
        if self.is_at_start {
            if self.waiting.starts_with(BYTE_ORDER_MARK) {
                self.take(BYTE_ORDER_MARK.len());
            } else if BYTE_ORDER_MARK.starts_with(&self.waiting) && !self.has_ended {
                return;
            }
            self.is_at_start = false;
        }
        if self.passes_nuls {
            let nuls = self.waiting_text().iter().take_while(|byte| **byte == 0).count();
            self.take(nuls);
        }
    }

    fn skip_rest_of_line(&mut self) -> Option<()> {
        if self.place.is_inside_line {
            let rest = self.waiting_text();
            let (end, all) = (line_end(rest), rest.len());
            self.take(end.unwrap_or(all));
            end?;
            self.place.is_inside_line = false;
        }
        Some(())
    }

    fn find(&self, rest: &[u8]) -> Found {
        let is_cut = rest.len() > ROW_BYTES_MAX;
        let looked_at = &rest[..rest.len().min(ROW_BYTES_MAX)];
        let csv_end = |quotes| {
            // If a row that is too long has several lines, the cause is an open quote.
            let is_all = if is_cut { line_end(looked_at).is_some() } else { self.has_ended };
            Dialect { separator: self.separator, quotes }.row_end(looked_at, is_all)
        };
        let end = match self.row_end {
            RowEnd::Line => Ok(line_end(looked_at)),
            RowEnd::Csv(quotes) => csv_end(quotes),
            RowEnd::CsvOrLine => csv_end(CsvQuotes::Doubled).or_else(|_| Ok(line_end(looked_at))),
        };
        match end {
            Ok(Some(length)) => Found::Row(length),
            Err(fault) => Found::Refused(SkipReason::NotCsv(fault)),
            Ok(None) if is_cut => Found::Refused(SkipReason::TooLong(ROW_BYTES_MAX)),
            Ok(None) if self.has_ended => Found::Row(rest.len()),
            Ok(None) => Found::NotYet,
        }
    }
}

/// The length of the first line with its end.
fn line_end(bytes: &[u8]) -> Option<usize> {
    memchr::memchr(b'\n', bytes).map(|at| at + 1)
}

fn without_line_end(row: &[u8]) -> &[u8] {
    let row = row.strip_suffix(b"\n").unwrap_or(row);
    row.strip_suffix(b"\r").unwrap_or(row)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::skip::CsvFault;

    /// Feeds the bytes in pieces, and returns every row with its line.
    fn cut(bytes: &[u8], row_end: RowEnd, piece: usize) -> Vec<RawRow> {
        let mut cutter = RowCutter::new(row_end, LogPlace::START);
        let mut rows = Vec::new();
        for piece in bytes.chunks(piece) {
            cutter.push(piece);
            rows.extend(std::iter::from_fn(|| cutter.next_row()));
        }
        cutter.end();
        rows.extend(std::iter::from_fn(|| cutter.next_row()));
        rows
    }

    /// Takes each row with a cutter of its own, which begins where the one before has stopped.
    fn cut_anew_for_each_row(bytes: &[u8], row_end: RowEnd) -> Vec<RawRow> {
        let mut place = LogPlace::START;
        std::iter::from_fn(|| {
            let mut cutter = RowCutter::new(row_end, LogPlace::START);
            cutter.push(bytes);
            cutter.end();
            cutter.go_on_at(place);
            cutter.push(&bytes[usize::try_from(place.offset).unwrap()..]);
            cutter.end();
            let row = cutter.next_row();
            place = cutter.place();
            row
        })
        .collect()
    }

    fn shown(rows: &[RawRow]) -> Vec<(u64, Result<&str, &SkipReason>)> {
        rows.iter().map(|row| (row.line, row.bytes.as_ref().map(|bytes| str::from_utf8(bytes).unwrap()))).collect()
    }

    const CSV: RowEnd = RowEnd::Csv(CsvQuotes::Doubled);

    #[test]
    fn lines_have_numbers_and_lose_their_ends_and_a_byte_order_mark() {
        let rows = cut(b"\xef\xbb\xbfone\r\n\ntwo", RowEnd::Line, 2);
        assert_eq!(shown(&rows), [(1, Ok("one")), (2, Ok("")), (3, Ok("two"))]);
        assert_eq!(cut(b"", RowEnd::Line, 1), []);
    }

    #[test]
    fn a_byte_order_mark_wins_over_the_named_encoding() {
        let utf16 = Vec::from_iter("Dvořák\n".encode_utf16().flat_map(u16::to_be_bytes));
        for (encoding, bytes) in [
            ("windows-1250", &b"Dvo\xf8\xe1k\n"[..]),
            ("windows-1250", "\u{feff}Dvořák\n".as_bytes()),
            ("utf-16be", &utf16),
        ] {
            let mut cutter = RowCutter::of_saved_file(CSV).in_encoding(encoding.parse().unwrap());
            cutter.push(bytes);
            assert_eq!(shown(&[cutter.next_row().unwrap()]), [(1, Ok("Dvořák"))]);
            assert_eq!(cutter.place().offset, bytes.len() as u64);
        }
    }

    #[test]
    fn a_csv_row_may_span_lines_inside_quotes() {
        let rows = cut(b"a,\"x\ny \"\"z\"\"\"\r\nb,c\n", CSV, 3);
        assert_eq!(shown(&rows), [(1, Ok("a,\"x\ny \"\"z\"\"\"")), (3, Ok("b,c"))]);
    }

    #[test]
    fn a_wrong_quote_costs_its_own_line_only() {
        let fault = |fault| SkipReason::NotCsv(fault);
        let rows = cut(b"a,\"x\\\"y, bot\\\"\",b\na,5\" screen\nc,d\ne,\"open\nf,g\n", CSV, 1_000);
        assert_eq!(
            shown(&rows),
            [
                (1, Err(&fault(CsvFault::AfterQuote(2)))),
                (2, Ok("a,5\" screen")),
                (3, Ok("c,d")),
                (4, Err(&fault(CsvFault::Unclosed(2)))),
                (5, Ok("f,g")),
            ]
        );
        let rows = cut(b"a,\"x\\\"y, bot\\\"\",b\n", RowEnd::Csv(CsvQuotes::Backslash), 4);
        assert_eq!(shown(&rows), [(1, Ok("a,\"x\\\"y, bot\\\"\",b"))]);
    }

    #[test]
    fn a_row_that_is_too_long_is_refused_and_the_next_one_is_read() {
        for row_end in [RowEnd::Line, CSV] {
            let bytes = [&b"x".repeat(3 * ROW_BYTES_MAX)[..], b"\nnext\n"].concat();
            let too_long = SkipReason::TooLong(ROW_BYTES_MAX);
            assert_eq!(shown(&cut(&bytes, row_end, 1 << 16)), [(1, Err(&too_long)), (2, Ok("next"))]);
            // A reader that stopped inside of the long line goes on with the line after it.
            let mut cutter = RowCutter::new(row_end, LogPlace::START);
            cutter.push(&bytes[..2 * ROW_BYTES_MAX]);
            assert_eq!(cutter.next_row().unwrap().bytes, Err(too_long));
            assert_eq!(cutter.newest_bytes().len(), 2 * ROW_BYTES_MAX);
            let mut cutter = RowCutter::new(row_end, cutter.place());
            cutter.push(&bytes[2 * ROW_BYTES_MAX..]);
            assert_eq!(shown(&[cutter.next_row().unwrap()]), [(2, Ok("next"))]);
        }
    }

    #[test]
    fn an_open_quote_in_a_large_table_is_named_as_such() {
        let bytes = [&b"a;b;\"open\n"[..], &[&b"x".repeat(999)[..], b"\n"].concat().repeat(300)].concat();
        let rows = cut(&bytes, CSV, 1 << 16);
        assert_eq!((rows.len(), &rows[0].bytes), (301, &Err(SkipReason::NotCsv(CsvFault::Unclosed(3)))));
    }

    #[test]
    fn nul_bytes_in_front_of_a_row_of_a_log_are_passed() {
        let bytes = [&vec![0_u8; 2 * ROW_BYTES_MAX][..], b"one\n\0\0two\n\0"].concat();
        assert_eq!(shown(&cut(&bytes, RowEnd::Line, 1 << 16)), [(1, Ok("one")), (2, Ok("two"))]);
    }

    proptest! {
        #[test]
        fn utf16_is_cut_as_utf8_is_from_any_place(text in "[a\",\r\né漢😀]{0,60}", piece in 1_usize..20) {
            let expected = cut(text.as_bytes(), CSV, 1_000);
            for unit in [u16::to_le_bytes, u16::to_be_bytes] {
                let bytes: Vec<u8> = format!("\u{feff}{text}").encode_utf16().flat_map(unit).collect();
                prop_assert_eq!(&cut(&bytes, CSV, piece), &expected);
                prop_assert_eq!(&cut_anew_for_each_row(&bytes, CSV), &expected);
            }
        }

        #[test]
        fn any_bytes_are_cut_the_same_in_any_pieces(
            bytes in prop::collection::vec(prop::sample::select(b"\"\\,; \r\na".to_vec()), 0..200), piece in 1_usize..20,
        ) {
            for row_end in [RowEnd::Line, CSV, RowEnd::Csv(CsvQuotes::Backslash), RowEnd::CsvOrLine] {
                let rows = cut(&bytes, row_end, piece);
                prop_assert_eq!(&rows, &cut(&bytes, row_end, 1_000));
                prop_assert_eq!(&rows, &cut_anew_for_each_row(&bytes, row_end));
                let lines: Vec<u64> = rows.iter().map(|row| row.line).collect();
                prop_assert!(lines.is_sorted_by(|a, b| a < b), "each row starts a line: {:?}", lines);
            }
        }
    }
}
