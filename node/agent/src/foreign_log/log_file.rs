//! Reads a log from its first row to its last.

use std::collections::VecDeque;
use std::path::PathBuf;

use anyhow::{Context, bail};
use clicktally_foreign_logs::log_reader::{LogReader, LogRow, LogRules};
use clicktally_foreign_logs::skip::SkipReason;

use super::input::Input;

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
    pub fn open(path: PathBuf, rules: LogRules) -> anyhow::Result<LogFile> {
        LogFile::of(Input::open(&path)?, rules)
    }

    pub fn of(input: Input, rules: LogRules) -> anyhow::Result<LogFile> {
        let reader = LogReader::new(rules).with_context(|| input.name().to_owned())?;
        Ok(LogFile { input, reader, read_ahead: VecDeque::new(), has_ended: false })
    }

    /// Reads the first rows. Fails if one has a field under two names.
    pub fn read_ahead(&mut self) -> anyhow::Result<()> {
        while self.read_ahead.len() < ROWS_READ_AHEAD {
            match self.read_row()? {
                Some(LogRow::Skipped { line, reason: reason @ SkipReason::BothNames { .. } }) => {
                    bail!("{}, line {line}: {reason}", self.input.name())
                }
                Some(row) => self.read_ahead.push_back(row),
                None => break,
            }
        }
        Ok(())
    }

    pub fn next_row(&mut self) -> anyhow::Result<Option<LogRow>> {
        match self.read_ahead.pop_front() {
            Some(row) => Ok(Some(row)),
            None => self.read_row(),
        }
    }

    fn read_row(&mut self) -> anyhow::Result<Option<LogRow>> {
        loop {
            if let Some(row) = self.reader.next_row().with_context(|| self.input.name().to_owned())? {
                if let LogRow::Click(click) = &row {
                    crate::told_once::warn_of_dropped(click);
                }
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
