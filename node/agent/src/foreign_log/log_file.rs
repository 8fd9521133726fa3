//! Reads a log from its first row to its last.

use std::collections::VecDeque;
use std::path::PathBuf;

use anyhow::{Context, bail};
use clicktally_foreign_logs::log_reader::{LogReader, LogRow, LogRules};
use clicktally_foreign_logs::rows::RowEnd;
use clicktally_foreign_logs::skip::{FieldFault, SkipReason};
use clicktally_foreign_logs::time_format::TimeFault;

use super::event_kinds::EventKinds;
use super::input::{Input, Rereadable};
use super::table_file::{LineFile, TableFile, TableRules};
use super::time_options::settled_order;

/// Rows that are read before the first one is used, to see whether `--columns` fits a log without a header.
const ROWS_READ_AHEAD: usize = 1_000;

/// A file and the rows that are read from it.
pub struct LogFile {
    input: Input,
    reader: LogReader,
    read_ahead: VecDeque<LogRow>,
    has_ended: bool,
}

impl LogFile {
    /// A pipe is read as it comes, so its dates need an order from `rules`.
    pub fn open(path: PathBuf, rules: LogRules) -> anyhow::Result<LogFile> {
        if path.is_file() {
            LogFile::of(&Rereadable::open(&path)?, rules)
        } else {
            LogFile::streamed(Input::open(&path)?, rules)
        }
    }

    /// Settles the order of the dates and the zone of a table first, and refuses a file that also has other events.
    pub fn of(file: &Rereadable, mut rules: LogRules) -> anyhow::Result<LogFile> {
        let asked = rules.clicks.times.order.take();
        let mut ahead = LogFile::streamed(file.input()?, rules.clone())?;
        let hint = |row| match row {
            LogRow::Skipped {
                line,
                reason: SkipReason::Field { fault: FieldFault::Time(_, TimeFault::NeedsOrder(hint)), .. },
            } => vec![(line, hint)],
            _ => Vec::new(),
        };
        // The reading proper reports a file that cannot be read, after the rows before its fault.
        rules.clicks.times.order = settled_order(file.name(), asked, || Ok(ahead.read_row().ok().flatten().map(hint)))?;
        let encoding = rules.clicks.encoding;
        if ahead.reader.is_table() {
            LineFile::require_text(file, encoding)?;
            let (columns, times) = (Some(rules.columns.clone()), rules.clicks.times);
            let table = TableRules { needed: &["timestamp", "ad_id"], dated: &[], columns, times, encoding };
            rules.clicks.times.zone = TableFile::settled_zone(file, &table)?;
            if let Ok(table) = TableFile::streamed(file.input()?, &table) {
                EventKinds::new(file.name(), &rules).check_table(table)?;
            }
        } else if ahead.input.first_text().trim_ascii_start().starts_with(b"{") {
            EventKinds::new(file.name(), &rules).check_json(LineFile::decoded(
                file.input()?,
                RowEnd::Line,
                encoding,
            ))?;
        }
        LogFile::streamed(file.input()?, rules)
    }

    fn streamed(input: Input, rules: LogRules) -> anyhow::Result<LogFile> {
        let reader = LogReader::new(rules).with_context(|| input.name().to_owned())?;
        Ok(LogFile { input, reader, read_ahead: VecDeque::new(), has_ended: false })
    }

    /// Reads the first rows. Fails if one has a field under two names, or shows that the file is a report.
    pub fn read_ahead(&mut self) -> anyhow::Result<()> {
        while self.read_ahead.len() < ROWS_READ_AHEAD {
            match self.read_row()? {
                Some(LogRow::Skipped { line, reason: reason @ SkipReason::BothNames { .. } }) => {
                    bail!("{}, line {line}: {reason}", self.input.name())
                }
                Some(row) => self.read_ahead.push_back(self.unless_of_report(row)?),
                None => break,
            }
        }
        Ok(())
    }

    pub fn next_row(&mut self) -> anyhow::Result<Option<LogRow>> {
        let row = self.read_ahead.pop_front().map_or_else(|| self.read_row(), |row| Ok(Some(row)))?;
        if let Some(LogRow::Click(click)) = &row {
            crate::told_once::warn_of_dropped(click);
        }
        row.map(|row| self.unless_of_report(row)).transpose()
    }

    /// A report is refused as a whole, because its rows of one click would give a wrong sum.
    fn unless_of_report(&self, row: LogRow) -> anyhow::Result<LogRow> {
        if let LogRow::Skipped { line, reason: reason @ SkipReason::NotOneClick { .. } } = &row {
            bail!("{}, line {line}: {reason}", self.input.name());
        }
        Ok(row)
    }

    fn read_row(&mut self) -> anyhow::Result<Option<LogRow>> {
        loop {
            if let Some(row) = self.reader.next_row().with_context(|| self.input.name().to_owned())? {
                return Ok(Some(row));
            }
            if self.has_ended {
                return Ok(None);
            }
            match self.input.next_piece()? {
                [] => {
                    self.has_ended = true;
                    self.reader.end();
                }
                piece => self.reader.push(piece),
            }
        }
    }
}
