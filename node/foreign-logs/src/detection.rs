//! Finds the format of a log from its first lines.
//!
//! The first line that only one format can have decides, so a live log needs no second line. Lines before it may be
//! titles, messages of the server, or the rest of a line that rotation cut. No line is consumed here.

use crate::columns::Columns;
use crate::fields::FieldValue;
use crate::header::{HeaderSearch, places};
use crate::log_format::LogFormat;
use crate::rows::{CsvQuotes, ROW_BYTES_MAX, RawRow};
use crate::skip::SkipReason;
use crate::{caddy_row, cloudflare_row, combined_row, haproxy_row, json_row, text, w3c_row};

/// After so many lines, or [`ROW_BYTES_MAX`], the likeliest format is taken.
const LINES_MAX: u64 = 100;

enum Evidence {
    Sure(LogFormat),
    Likely(LogFormat),
}

#[derive(Debug)]
pub(crate) struct Detection {
    quotes: CsvQuotes,
    search: HeaderSearch,
    likeliest: LogFormat,
    lines_seen: u64,
    bytes_seen: usize,
}

impl Detection {
    pub(crate) fn new(quotes: CsvQuotes, columns: &Columns) -> Detection {
        let search = HeaderSearch::new(columns.needed(), quotes);
        Detection { quotes, search, likeliest: LogFormat::Csv(quotes), lines_seen: 0, bytes_seen: 0 }
    }

    /// `text` is the log from its beginning, at each call. `None`: more of it is needed.
    pub(crate) fn format(&mut self, text: &[u8], has_ended: bool, columns: &Columns) -> Option<LogFormat> {
        let is_all = has_ended || text.len() > ROW_BYTES_MAX;
        let text = &text[..text.len().min(ROW_BYTES_MAX)];
        while self.lines_seen < LINES_MAX {
            let rest = &text[self.bytes_seen..];
            let length = match memchr::memchr(b'\n', rest) {
                Some(at) => at + 1,
                None if !is_all => return None,
                None if rest.is_empty() => break,
                None => rest.len(),
            };
            self.lines_seen += 1;
            self.bytes_seen += length;
            match self.evidence(rest[..length].trim_ascii_end(), columns) {
                Some(Evidence::Sure(format)) => return Some(format),
                Some(Evidence::Likely(format)) => self.likeliest = format,
                None => {}
            }
        }
        Some(self.likeliest.clone())
    }

    fn evidence(&mut self, line: &[u8], columns: &Columns) -> Option<Evidence> {
        if line.starts_with(w3c_row::FIELDS_DIRECTIVE) {
            return Some(Evidence::Sure(LogFormat::W3c));
        }
        if line.trim_ascii_start().starts_with(b"{") {
            return Some(json_evidence(&text::utf8(line), columns));
        }
        if combined_row::parse(line).is_ok() {
            return Some(Evidence::Sure(LogFormat::Combined));
        }
        let haproxy = haproxy_row::parse(line);
        if haproxy.is_ok() {
            return Some(Evidence::Sure(LogFormat::Haproxy));
        }
        if let Ok(Some(header)) = self.search.offer(&RawRow { line: self.lines_seen, bytes: Ok(line.to_vec()) })
            && columns.needed().iter().any(|name| !places(&header.names, name).is_empty())
        {
            return Some(Evidence::Sure(LogFormat::Csv(self.quotes)));
        }
        matches!(haproxy, Err(SkipReason::NoRequest | SkipReason::NoAd | SkipReason::Cut(_)))
            .then_some(Evidence::Likely(LogFormat::Haproxy))
    }
}

fn json_evidence(line: &[u8], columns: &Columns) -> Evidence {
    let Ok(fields) = json_row::parse(line) else { return Evidence::Likely(LogFormat::Jsonl) };
    if *columns.value("ad_id", &fields) != FieldValue::Absent {
        return Evidence::Sure(LogFormat::Jsonl);
    }
    if fields.has(cloudflare_row::TARGET_FIELD) || fields.has("EdgeStartTimestamp") {
        return Evidence::Sure(LogFormat::Cloudflare);
    }
    match caddy_row::parse(line) {
        Ok(_) => Evidence::Sure(LogFormat::Caddy),
        // Other programs write their messages in the same way.
        Err(SkipReason::NoRequest) => Evidence::Likely(LogFormat::Caddy),
        Err(_) => Evidence::Sure(LogFormat::Jsonl),
    }
}
