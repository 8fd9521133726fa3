//! Reads a table from its first row to its last: columns by name, and rows with their line.

use std::path::Path;

use anyhow::{Context, bail, ensure};
use chrono::NaiveTime;
use clicktally_foreign_logs::columns::Columns;
use clicktally_foreign_logs::header::{Header, HeaderSearch, is_zone_label, listed};
use clicktally_foreign_logs::rows::{CsvQuotes, RawRow, RowCutter, RowEnd};
use clicktally_foreign_logs::skip::{Shown, SkipReason};
use clicktally_foreign_logs::table_row::{Column, Row, RowFault};
use clicktally_foreign_logs::text::TextEncoding;
use clicktally_foreign_logs::time_format::{TimeFault, TimeFormat};
use clicktally_foreign_logs::time_rules::{TimeRules, local_time};
use clicktally_foreign_logs::total_label::TotalLabel;
use clicktally_foreign_logs::zone::Zone;
use clicktally_proto::text::moment::{Moment, OrderHint, offset_of};

use super::input::{Input, Rereadable};
use super::time_options::{ROWS_WITHOUT_HINT_MAX, settled_order, tell_of_zone};

/// A file of lines, such as JSON lines or a list.
pub struct LineFile {
    pub(super) input: Input,
    pub(super) cutter: RowCutter,
}

impl LineFile {
    pub fn of(input: Input) -> LineFile {
        LineFile::decoded(input, RowEnd::Line, TextEncoding::default())
    }

    pub(super) fn decoded(input: Input, row_end: RowEnd, encoding: TextEncoding) -> LineFile {
        LineFile { input, cutter: RowCutter::of_saved_file(row_end).in_encoding(encoding) }
    }

    /// Reads the whole file, and refuses it if a line is not valid in its encoding. Then other lines may be misread, too.
    pub(super) fn require_text(file: &Rereadable, encoding: TextEncoding) -> anyhow::Result<()> {
        let mut lines = LineFile::decoded(file.input()?, RowEnd::Line, encoding);
        while let Some(RawRow { line, bytes }) = lines.next_line()? {
            // UTF-16 without a byte order mark is valid UTF-8 with zeros.
            let is_text = |bytes: Vec<u8>| str::from_utf8(&bytes).is_ok() && (line > 1 || !bytes.contains(&0));
            ensure!(
                bytes.ok().is_none_or(is_text),
                "nothing of {} is taken: line {line} is not valid {encoding}: save the file as UTF-8, or tell an import its \
                 encoding, as by --encoding windows-1252",
                file.name()
            );
        }
        Ok(())
    }

    /// `None` after the last line.
    ///
    /// # Errors
    /// The file cannot be read any further.
    pub fn next_line(&mut self) -> anyhow::Result<Option<RawRow>> {
        loop {
            let row = self.cutter.next_row();
            if row.is_some() || self.cutter.has_ended() {
                return Ok(row);
            }
            match self.input.next_piece()? {
                [] => self.cutter.end(),
                piece => self.cutter.push(piece),
            }
        }
    }
}

/// How a table with dates is read.
#[derive(Debug, Clone, Default)]
pub struct TableRules<'a> {
    /// The header is the first row that has these fields. If `timestamp` is one, the rows have a [`TableFile::moment`].
    pub needed: &'a [&'a str],
    /// Further fields that hold dates.
    pub dated: &'a [&'a str],
    /// `None` if the command has no `--columns`.
    pub columns: Option<Columns>,
    pub times: TimeRules,
    pub encoding: TextEncoding,
}

/// A table with a header.
pub struct TableFile {
    rows: LineFile,
    header: Header,
    columns: Option<Columns>,
    encoding: TextEncoding,
    /// With the zone that the file names, and the order that its dates show.
    pub times: TimeRules,
    /// The column of `timestamp`, and a column of hours beside it.
    time_columns: Vec<Column>,
    /// `Reporting ends`, if the column of `timestamp` is `Reporting starts`.
    end_column: Option<Column>,
    /// The totals and footers so far, and the line of the first.
    totals: (usize, u64),
}

impl TableFile {
    /// For a table without dates. The header is the first row that has the `needed` columns.
    ///
    /// # Errors
    /// The file cannot be read, is empty, or has no such row.
    pub fn open(path: &Path, needed: &[&str]) -> anyhow::Result<TableFile> {
        TableFile::streamed(Input::open(path)?, &TableRules { needed, ..TableRules::default() })
    }

    /// Settles the order of the dates and their zone first.
    ///
    /// # Errors
    /// As [`TableFile::open`], or the file leaves one of the two open, or is not valid in its encoding.
    pub fn of(file: &Rereadable, rules: &TableRules<'_>) -> anyhow::Result<TableFile> {
        LineFile::require_text(file, rules.encoding)?;
        let mut ahead = TableFile::streamed(file.input()?, rules)?;
        let dated = ahead.dated_columns(rules);
        let hints = |row: Row| Vec::from_iter(dated.iter().filter_map(|column| hint(&row, column)));
        let next_hints = || Ok(ahead.read_row()?.map(|row| row.map(hints).unwrap_or_default()));
        let order = settled_order(file.name(), rules.times.order, next_hints)?;
        let mut rules = TableRules { times: TimeRules { order, ..rules.times }, ..rules.clone() };
        rules.times.zone = TableFile::settled_zone(file, &rules)?;
        TableFile::streamed(file.input()?, &rules)
    }

    /// The zone of the option, or else the one that a title or a footer names. The reading proper reports a file that cannot
    /// be read.
    ///
    /// # Errors
    /// The file has local times, and names two zones, or names one only in a column. Such a column may be about the visitors.
    pub(super) fn settled_zone(file: &Rereadable, rules: &TableRules<'_>) -> anyhow::Result<Option<Zone>> {
        let is_settled = rules.times.zone.is_some() || rules.times.format == TimeFormat::Utc;
        let (false, Ok(mut table)) = (is_settled, TableFile::streamed(file.input()?, rules)) else {
            return Ok(rules.times.zone);
        };
        let (name, dated) = (file.name(), table.dated_columns(rules));
        let zones = table.columns().find(|column| is_zone_label(&column.name) && !table.time_columns.is_empty());
        let (mut zone, mut in_column, mut has_local_times) = (table.times.zone, None, false);
        for rows in 0.. {
            if dated.is_empty() || !has_local_times && rows == ROWS_WITHOUT_HINT_MAX {
                break;
            }
            let row = table.read_row().ok().flatten();
            zone = zone.or(table.header.footer_zone);
            if let Some((first, other)) = zone.zip(table.header.footer_zone).filter(|(first, other)| first != other)
                && has_local_times
            {
                bail!(
                    "nothing of {name} is taken: it names the time zones {first} and {other}: split it, or pass --time-zone"
                );
            }
            let Some(row) = row else { break };
            let Ok(row) = row else { continue };
            let text = |column| row.value(column).ok().flatten();
            let is_local = |text| matches!(table.times.moment(text, None), Ok(Moment::Date(_) | Moment::Local(_)));
            has_local_times = has_local_times || dated.iter().filter_map(text).any(is_local);
            let named = zones.as_ref().and_then(text).filter(|named| !is_utc(named));
            in_column = in_column.or_else(|| Some((row.line, Shown::of(named?.as_bytes()))));
        }
        if let (None, Some((line, named)), true) = (zone, in_column, has_local_times) {
            bail!(
                "nothing of {name} is taken: its times have no offset, and a column has the time zone {named} in line {line}: \
                 pass --time-zone with the zone of the times, and split a file whose times are in several zones"
            );
        }
        tell_of_zone(name, zone);
        Ok(zone)
    }

    fn dated_columns(&self, rules: &TableRules<'_>) -> Vec<Column> {
        let further = rules.dated.iter().filter_map(|field| self.column(field).ok()?);
        self.time_columns.first().cloned().into_iter().chain(further).collect()
    }

    pub(super) fn streamed(input: Input, rules: &TableRules<'_>) -> anyhow::Result<TableFile> {
        let (name, columns, times) = (input.name().to_owned(), rules.columns.clone(), rules.times);
        let theirs = |ours: &&str| columns.as_ref().and_then(|columns| columns.theirs(ours)).unwrap_or(ours).to_owned();
        let mut rows = LineFile::decoded(input, RowEnd::Csv(CsvQuotes::Doubled), rules.encoding);
        let is_needed = |ours: &&str| match *ours {
            "timestamp" => times.date.is_none(),
            _ => columns.as_ref().is_none_or(|columns| columns.needs(ours)),
        };
        let needed = Vec::from_iter(rules.needed.iter().copied().filter(is_needed));
        let mut search = HeaderSearch::new(needed.iter().map(theirs).collect(), CsvQuotes::Doubled);
        let header = loop {
            let Some(row) = rows.next_line()? else {
                let header = search.end().with_context(|| name.clone())?;
                break header
                    .with_context(|| format!("{name} is empty: it needs a header with {}", needed.join(", ")))?;
            };
            if let Some(header) = search.offer(&row).with_context(|| name.clone())? {
                break header;
            }
        };
        rows.cutter.separate_by(header.separator);
        let mut table = TableFile {
            rows,
            header,
            columns,
            encoding: rules.encoding,
            times,
            time_columns: Vec::new(),
            end_column: None,
            totals: (0, 0),
        };
        if let Some(columns) = &table.columns {
            columns.check_given_ad(&table.header.names).with_context(|| table.at_header())?;
        }
        for field in needed {
            table.needed_column(field)?;
        }
        if rules.needed.contains(&"timestamp") {
            table.find_time_columns()?;
        }
        let name = |place: usize| table.time_columns.get(place).map(|column| column.name.as_str());
        table.times.take_header(table.header.zone, name(0), name(1));
        Ok(table)
    }

    fn find_time_columns(&mut self) -> anyhow::Result<()> {
        let Some(time) = self.column("timestamp")? else { return Ok(()) };
        let name = time.name.to_lowercase();
        // Whole timestamps need no hour, so other columns may have its names.
        let hour =
            self.column("hour").or_else(|error| if name.contains("timestamp") { Ok(None) } else { Err(error) })?;
        let ends = ["end", "stop"].map(|end| self.column(&name.replace("start", end)).ok().flatten());
        self.end_column = ends.into_iter().flatten().find(|end| *end != time && name.contains("start"));
        self.time_columns = hour.filter(|hour| *hour != time).into_iter().collect();
        self.time_columns.insert(0, time);
        Ok(())
    }

    /// Begins again at the first row, with the zone and the order that are settled.
    pub(super) fn rewind(&mut self, file: &Rereadable, needed: &[&str]) -> anyhow::Result<()> {
        let rules = TableRules {
            needed,
            dated: &[],
            columns: self.columns.clone(),
            times: self.times,
            encoding: self.encoding,
        };
        *self = TableFile::streamed(file.input()?, &rules)?;
        Ok(())
    }

    /// For messages.
    pub fn name(&self) -> &str {
        self.rows.input.name()
    }

    /// All columns that have a name.
    pub fn columns(&self) -> impl Iterator<Item = Column> {
        let named = self.header.names.iter().enumerate().filter(|(_, name)| !name.is_empty());
        named.map(|(place, name)| Column { name: name.clone(), place })
    }

    /// Finds the column of a field under the name that `--columns` gives it, in any letter case, and with blanks or `-` for `_`.
    ///
    /// # Errors
    /// Two columns have the name, or none has the name that `--columns` gives.
    pub fn column(&self, field: &str) -> anyhow::Result<Option<Column>> {
        let unmapped = Columns::default();
        let columns = self.columns.as_ref().unwrap_or(&unmapped);
        let Some(name) = columns.theirs(field) else { return Ok(None) };
        match columns.places(&self.header.names, name)[..] {
            [] if columns.is_mapped(field) => bail!(self.lacks(name)),
            [] => Ok(None),
            [place] => Ok(Some(Column { name: self.header.names[place].clone(), place })),
            [one, other, ..] => {
                bail!("{}: columns {} and {} are both named {name}: remove one", self.at_header(), one + 1, other + 1)
            }
        }
    }

    /// # Errors
    /// No column has the name, or two have.
    pub fn needed_column(&self, field: &str) -> anyhow::Result<Column> {
        let option = match field {
            "ad_id" => ", or pass --ad-id",
            "timestamp" => ", or pass --date",
            _ => "",
        };
        let remedy = self.columns.as_ref().map(|_| format!("; name it with --columns {field}=NAME{option}"));
        self.column(field)?.with_context(|| self.lacks(field) + &remedy.unwrap_or_default())
    }

    /// The columns that hold no time, and that the caller does not read.
    pub(super) fn other_columns(&self, is_read: impl Fn(&Column) -> bool) -> impl Iterator<Item = Column> {
        let is_time = |column: &Column| self.time_columns.contains(column) || self.end_column.as_ref() == Some(column);
        self.columns().filter(move |column| !is_read(column) && !is_time(column))
    }

    /// Names the columns that are not read, because one may be a misspelt optional column.
    pub fn warn_of_others(&self, is_read: impl Fn(&Column) -> bool) {
        let others: Vec<String> = self.other_columns(is_read).map(|column| column.name).collect();
        if !others.is_empty() {
            tracing::warn!("{}: these columns are ignored: {}", self.at_header(), listed(&others));
        }
    }

    /// The date or time of a row.
    ///
    /// # Errors
    /// It cannot be read, `check` refuses it, or the row ends on a later day.
    pub fn moment<T>(&self, row: &Row, check: impl FnOnce(Moment) -> Result<T, TimeFault>) -> Result<T, RowFault> {
        let Some(time) = self.time_columns.first() else {
            let date = self.times.date.expect("the rules of this table need a timestamp, or give a date");
            return check(Moment::Date(date))
                .map_err(|fault| RowFault { line: row.line, cause: format!("--date {fault}") });
        };
        let hour = self.time_columns.get(1).map(|hour| row.value(hour).map(Option::unwrap_or_default)).transpose()?;
        let read =
            |text: &str| self.times.moment(text, hour).and_then(|moment| Ok((local_time(moment), check(moment)?)));
        let (start, checked) = row.read(time, read)?.ok_or_else(|| row.fault(time, "is empty"))?;
        if let Some(column) = &self.end_column
            && let Some(end) = row.read(column, |text| self.times.moment(text, None))?
        {
            // A date includes its day, and midnight ends the day before.
            let is_midnight = !matches!(end, Moment::Date(_)) && local_time(end).time() == NaiveTime::MIN;
            if (local_time(end).date() - start.date()).num_days() > i64::from(is_midnight) {
                return Err(row.fault(column, "is on a later day than the row's start: export by day or by hour"));
            }
        }
        Ok(checked)
    }

    /// Passes over empty rows and repeated headers, and over totals and footers, which it reports after the last row. Then it
    /// returns `None`.
    ///
    /// # Errors
    /// The file cannot be read any further.
    pub fn next_row(&mut self) -> anyhow::Result<Option<Result<Row, RowFault>>> {
        let row = self.read_row()?;
        if let (None, (rows @ 1.., line)) = (&row, self.totals) {
            tracing::warn!("{}: totals and footers are skipped: {rows}, the first in line {line}", self.name());
        }
        Ok(row)
    }

    pub fn has_hours(&self) -> bool {
        self.time_columns.len() > 1
    }

    /// The totals and footers so far.
    pub fn skipped(&self) -> usize {
        self.totals.0
    }

    pub(super) fn read_row(&mut self) -> anyhow::Result<Option<Result<Row, RowFault>>> {
        while let Some(RawRow { line, bytes }) = self.rows.next_line()? {
            let read = bytes.and_then(|bytes| Ok(Row::new(line, self.header.cells(&bytes)?)));
            let is_label = |row: &Row, column| {
                row.text(column).ok().flatten().and_then(|text| TotalLabel::of(text.as_bytes())).is_some()
            };
            match read {
                Ok(row) if !self.time_columns.iter().any(|column| is_label(&row, column)) => return Ok(Some(Ok(row))),
                Ok(_) | Err(SkipReason::Total) => {
                    self.totals = (self.totals.0 + 1, if self.totals.0 == 0 { line } else { self.totals.1 });
                }
                Err(reason) if reason.is_fault() => {
                    self.rows.cutter.give_back_lines();
                    return Ok(Some(Err(RowFault { line, cause: reason.to_string() })));
                }
                Err(_) => {}
            }
        }
        Ok(None)
    }

    fn lacks(&self, name: &str) -> String {
        format!("{}: the header has no column {name}; it has {}", self.at_header(), listed(&self.header.names))
    }

    fn at_header(&self) -> String {
        format!("{}, line {}", self.name(), self.header.line)
    }
}

fn is_utc(zone: &str) -> bool {
    zone == "0" || offset_of(zone.trim_start_matches("Etc/")).is_some_and(|offset| offset.local_minus_utc() == 0)
}

fn hint(row: &Row, column: &Column) -> Option<(u64, OrderHint)> {
    let Err(TimeFault::NeedsOrder(hint)) = TimeRules::default().moment(row.text(column).ok()??, None) else {
        return None;
    };
    Some((row.line, hint))
}
