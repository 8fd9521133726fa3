//! Finds a column that tells clicks from other events, such as `type` with the values `click` and `impression`. Only its
//! values show such a column, so the file is read ahead.

use std::collections::BTreeMap;

use anyhow::ensure;
use clicktally_foreign_logs::fields::FieldValue;
use clicktally_foreign_logs::json_row;
use clicktally_foreign_logs::log_reader::LogRules;
use clicktally_foreign_logs::rows::RawRow;
use clicktally_foreign_logs::skip::Shown;

use super::table_file::{LineFile, TableFile};

/// JSON lines may have any number of names.
const COLUMNS_MAX: usize = 1_000;

pub(super) struct EventKinds<'a> {
    file: &'a str,
    rules: &'a LogRules,
    /// The first value of each column.
    first: BTreeMap<String, Vec<u8>>,
}

impl<'a> EventKinds<'a> {
    pub(super) fn new(file: &'a str, rules: &'a LogRules) -> EventKinds<'a> {
        EventKinds { file, rules, first: BTreeMap::new() }
    }

    pub(super) fn check_table(mut self, mut table: TableFile) -> anyhow::Result<()> {
        let columns = Vec::from_iter(table.columns());
        while let Some(row) = table.read_row()? {
            let Ok(row) = row else { continue };
            for column in &columns {
                self.offer(row.line, &column.name, row.text(column).ok().flatten().unwrap_or_default().as_bytes())?;
            }
        }
        Ok(())
    }

    pub(super) fn check_json(mut self, mut lines: LineFile) -> anyhow::Result<()> {
        // The reading proper reports a file that cannot be read, after the rows before its fault.
        while let Ok(Some(RawRow { line, bytes })) = lines.next_line() {
            for (name, value) in bytes.and_then(|bytes| json_row::parse(&bytes)).unwrap_or_default().iter() {
                if let FieldValue::Bytes(value) = value {
                    self.offer(line, name, value)?;
                }
            }
        }
        Ok(())
    }

    fn offer(&mut self, line: u64, name: &str, value: &[u8]) -> anyhow::Result<()> {
        if value.is_empty() {
            return Ok(());
        }
        let Some(first) = self.first.get(name) else {
            self.first.extend((self.first.len() < COLUMNS_MAX).then(|| (name.to_owned(), value.to_owned())));
            return Ok(());
        };
        let is_click = |value: &[u8]| value.eq_ignore_ascii_case(b"click");
        let (click, other) = if is_click(value) { (value, &first[..]) } else { (&first[..], value) };
        let LogRules { columns, conditions, .. } = self.rules;
        ensure!(
            is_click(click) == is_click(other) || columns.has_use_for(name) || conditions.names(name),
            "nothing of {} is taken: up to line {line}, its column {} has both {} and {}: pass --where '{column}={}', or \
             --columns '={column}' if every row is a click",
            self.file,
            Shown::of(name.as_bytes()),
            Shown::of(click),
            Shown::of(other),
            String::from_utf8_lossy(click),
            column = name.escape_debug()
        );
        Ok(())
    }
}
