//! From bytes to clicks: the one way through this crate.

use thiserror::Error;

use crate::click_row::{ClickRow, ClickRules, NamedFields};
use crate::columns::{Columns, ColumnsFault};
use crate::conditions::Conditions;
use crate::csv_row::{CsvRows, HeaderFault};
use crate::detection::Detection;
use crate::fields::{FieldValue, Fields};
use crate::followed_redirect::{FollowedRedirects, LOOK_BACK_BYTES};
pub use crate::log_format::LogFormat;
use crate::log_place::LogPlace;
use crate::rows::{RowCutter, RowEnd};
use crate::skip::SkipReason;
use crate::w3c_row::W3cRows;
use crate::{caddy_row, cloudflare_row, combined_row, haproxy_row, json_request, json_row, text};

/// How a log is read.
#[derive(Debug, Clone)]
pub struct LogRules {
    pub format: LogFormat,
    pub columns: Columns,
    pub conditions: Conditions,
    pub clicks: ClickRules,
}

/// The rules do not fit the log. Nothing of it can be read.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum LogFault {
    #[error(transparent)]
    Header(#[from] HeaderFault),
    #[error(transparent)]
    Columns(#[from] ColumnsFault),
    #[error(
        "{0}. The file was read as CSV, because no other format fits: name its format by --format, or give nginx's by \
         --log-format"
    )]
    Undetected(HeaderFault),
}

#[derive(Debug, Clone, PartialEq, Eq)]
#[allow(clippy::large_enum_variant)] // Most rows are clicks, so a box would only add an allocation to each.
pub enum LogRow {
    Click(ClickRow),
    Skipped { line: u64, reason: SkipReason },
}

/// Push bytes, then take rows until there is none, and so on; at last call [`LogReader::end`] and take the rest.
#[derive(Debug)]
pub struct LogReader {
    rules: LogRules,
    cutter: RowCutter,
    /// There until the format is known. Then that format is in `rules`.
    detection: Option<Detection>,
    is_format_named: bool,
    /// There if the format is CSV.
    csv: Option<CsvRows>,
    w3c: W3cRows,
    redirects: FollowedRedirects,
}

impl LogReader {
    pub fn new(rules: LogRules) -> Result<LogReader, LogFault> {
        let format = rules.format.clone();
        let mut reader = LogReader {
            cutter: RowCutter::new(RowEnd::Line, LogPlace::START).in_encoding(rules.clicks.encoding),
            rules,
            detection: None,
            is_format_named: !matches!(format, LogFormat::Auto(_)),
            csv: None,
            w3c: W3cRows::default(),
            redirects: FollowedRedirects::default(),
        };
        reader.read_as(format)?;
        Ok(reader)
    }

    fn read_as(&mut self, format: LogFormat) -> Result<(), LogFault> {
        let LogRules { columns, conditions, .. } = &self.rules;
        match format {
            LogFormat::Combined => columns.check_access_log()?,
            LogFormat::Csv(quotes) => {
                self.cutter.cut_by(RowEnd::Csv(quotes));
                self.csv = Some(CsvRows::new(quotes, columns, conditions));
            }
            _ => {}
        }
        self.rules.format = format;
        self.restart_detection();
        Ok(())
    }

    fn restart_detection(&mut self) {
        self.detection = match self.rules.format {
            LogFormat::Auto(quotes) => Some(Detection::new(quotes, &self.rules.columns)),
            _ => None,
        };
    }

    /// Drops what was pushed, and goes on at a place that an earlier reader of the same log has reached. Push the bytes
    /// from there on. Where [`LogReader::needs_header`], push the beginning of the log before, and take its rows.
    /// Then do the same with the [`LogReader::look_back_bytes`] before the place.
    pub fn go_on_at(&mut self, place: LogPlace) {
        self.cutter.go_on_at(place);
        self.restart_detection();
    }

    /// True until the encoding, the format and the columns are known. Any line of a W3C log may change its columns.
    pub fn needs_header(&self) -> bool {
        matches!(self.rules.format, LogFormat::Auto(_) | LogFormat::W3c)
            || !self.cutter.knows_form()
            || self.csv.as_ref().is_some_and(|csv| !csv.has_header())
    }

    /// A row may depend on the rows in so many bytes before it. 0 while the format is not known.
    pub fn look_back_bytes(&self) -> u64 {
        if matches!(self.rules.format, LogFormat::Auto(_) | LogFormat::Csv(_)) { 0 } else { LOOK_BACK_BYTES }
    }

    /// Whether the log has turned out to be CSV.
    pub fn is_table(&self) -> bool {
        self.csv.is_some()
    }

    /// Where the next row begins.
    pub fn place(&self) -> LogPlace {
        self.cutter.place()
    }

    /// The bytes of the newest row, until more are pushed. A row that is too long has only its beginning here.
    pub fn newest_bytes(&self) -> &[u8] {
        self.cutter.newest_bytes()
    }

    pub fn push(&mut self, bytes: &[u8]) {
        self.cutter.push(bytes);
    }

    /// No more bytes follow.
    pub fn end(&mut self) {
        self.cutter.end();
    }

    /// `None` if more bytes are needed, or after the last row.
    pub fn next_row(&mut self) -> Result<Option<LogRow>, LogFault> {
        if let Some(detection) = &mut self.detection {
            let detected = detection.format(self.cutter.waiting_text(), self.cutter.has_ended(), &self.rules.columns);
            let Some(format) = detected else { return Ok(None) };
            self.read_as(format)?;
        }
        let no_header: fn(HeaderFault) -> LogFault =
            if self.is_format_named { LogFault::Header } else { LogFault::Undetected };
        while let Some(row) = self.cutter.next_row() {
            if let Some(csv) = self.csv.as_mut().filter(|csv| !csv.has_header()) {
                csv.read_header(&row, &mut self.cutter).map_err(no_header)?;
                csv.complete(&mut self.rules.clicks.times);
                continue;
            }
            let line = row.line;
            let read = row.bytes.and_then(|bytes| self.read(line, &bytes));
            if read.as_ref().is_err_and(SkipReason::is_fault) {
                self.cutter.give_back_lines();
            }
            return Ok(Some(match read {
                Ok(click) => LogRow::Click(click),
                Err(reason) => LogRow::Skipped { line, reason },
            }));
        }
        if self.cutter.has_ended()
            && let Some(csv) = self.csv.as_mut().filter(|csv| !csv.has_header())
        {
            csv.end().map_err(no_header)?;
        }
        Ok(None)
    }

    fn read(&mut self, line: u64, bytes: &[u8]) -> Result<ClickRow, SkipReason> {
        // A table notes its blank rows, because a footer follows one.
        if self.csv.is_none() && bytes.trim_ascii().is_empty() {
            return Err(SkipReason::Blank);
        }
        let LogRules { format, columns, conditions, clicks } = &self.rules;
        let json = || json_row::parse(&text::utf8(bytes)).map(|object| json_request::fields(object, columns));
        let fields: Fields<'_> = match (format, &mut self.csv) {
            (_, Some(rows)) => rows.parse(bytes)?,
            (LogFormat::Auto(_) | LogFormat::Csv(_), None) => unreachable!("rows are cut once the format is known"),
            (LogFormat::Jsonl, _) => json()?,
            (LogFormat::Combined, _) => combined_row::parse(bytes)?,
            (LogFormat::Nginx(format), _) => format.fields(bytes, columns)?,
            (LogFormat::W3c, _) if bytes.starts_with(b"{") => json()?,
            (LogFormat::W3c, _) => self.w3c.parse(bytes)?,
            (LogFormat::Caddy, _) => caddy_row::parse(&text::utf8(bytes))?,
            (LogFormat::Cloudflare, _) => cloudflare_row::parse(&text::utf8(bytes))?,
            (LogFormat::Haproxy, _) => haproxy_row::parse(bytes)?,
        };
        let is_access_log = fields.query.is_some();
        conditions.check(&fields, columns, is_access_log)?;
        columns.check_row(&fields)?;
        // The cut may have taken the whole value of the ad's parameter.
        if let Some(remedy) = fields.cut
            && !clicks.accepts_cut
            && columns.theirs("ad_id").is_some_and(|name| fields.has(name))
        {
            return Err(SkipReason::Cut(remedy));
        }
        // An access log has many requests that are no click.
        if is_access_log && *columns.value("ad_id", &fields) == FieldValue::Absent {
            return Err(SkipReason::NoAd);
        }
        let click = clicks.click(line, self.cutter.newest_row(), &NamedFields { columns, fields: &fields })?;
        if let (Some(query), FieldValue::Bytes(status)) = (&fields.query, columns.value("status", &fields))
            && self.redirects.is_second_line(&click, status, query, self.cutter.place().offset)
        {
            return Err(SkipReason::FollowedRedirect);
        }
        Ok(click)
    }
}

#[cfg(test)]
#[path = "log_reader_tests.rs"]
mod tests;
