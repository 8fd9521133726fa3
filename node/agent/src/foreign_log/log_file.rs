//! Reads a log from its first row to its last.

use std::collections::VecDeque;
use std::fs::File;
use std::io::Read;
use std::path::PathBuf;

use anyhow::{Context, bail};
use clicktally_foreign_logs::log_reader::{LogReader, LogRow, LogRules};
use clicktally_foreign_logs::skip::SkipReason;

/// Rows that are read before the first one is used, to see whether `--columns` fits a log without a header.
const ROWS_READ_AHEAD: usize = 1_000;
const PIECE_BYTES: usize = 64 << 10;

/// A file and the rows that are read from it.
pub struct LogFile {
    path: PathBuf,
    file: File,
    reader: LogReader,
    read_ahead: VecDeque<LogRow>,
    piece: Vec<u8>,
    has_ended: bool,
}

impl LogFile {
    pub fn open(path: PathBuf, rules: LogRules) -> anyhow::Result<LogFile> {
        let file = File::open(&path).with_context(|| format!("cannot read {}", path.display()))?;
        Ok(LogFile {
            reader: LogReader::new(rules).with_context(|| path.display().to_string())?,
            path,
            file,
            read_ahead: VecDeque::new(),
            piece: vec![0; PIECE_BYTES],
            has_ended: false,
        })
    }

    /// Reads the first rows. Fails if one has a field under two names.
    pub fn read_ahead(&mut self) -> anyhow::Result<()> {
        while self.read_ahead.len() < ROWS_READ_AHEAD {
            match self.read_row()? {
                Some(LogRow::Skipped { line, reason: reason @ SkipReason::BothNames { .. } }) => {
                    bail!("{}, line {line}: {reason}", self.path.display())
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
            if let Some(row) = self.reader.next_row().with_context(|| self.path.display().to_string())? {
                return Ok(Some(row));
            }
            if self.has_ended {
                return Ok(None);
            }
            let cannot = || format!("cannot read {}", self.path.display());
            match self.file.read(&mut self.piece).with_context(cannot)? {
                0 => {
                    self.has_ended = true;
                    self.reader.end();
                }
                length => self.reader.push(&self.piece[..length]),
            }
        }
    }
}
