//! A row of any table: its cells by column, with faults that name line, column and cause.

use std::borrow::Cow;
use std::fmt::Display;

use clicktally_proto::click::shared_id::is_no_value;
use clicktally_proto::money::Micros;
use thiserror::Error;

use crate::skip::Shown;
use crate::total_label::TotalLabel;
use clicktally_proto::text::cell;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Column {
    /// As the header spells it.
    pub name: String,
    /// From 0.
    pub place: usize,
}

/// Why a row cannot be used. The rows after it are not affected.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("line {line}: {cause}")]
pub struct RowFault {
    pub line: u64,
    pub cause: String,
}

/// Each getter trims its cell, returns `None` for an empty one, and fails for one that is damaged or ambiguous. Except
/// for [`Row::text`], a word for no value, such as `NULL`, is an empty cell.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Row {
    /// The number of its first line, from 1.
    pub line: u64,
    cells: Vec<Vec<u8>>,
}

impl Row {
    pub fn new(line: u64, cells: Vec<Cow<'_, [u8]>>) -> Row {
        Row { line, cells: cells.into_iter().map(Cow::into_owned).collect() }
    }

    pub fn text(&self, column: &Column) -> Result<Option<&str>, RowFault> {
        let Some(bytes) = self.cells.get(column.place) else { return Ok(None) };
        let text =
            str::from_utf8(bytes).map_err(|_| self.fault(column, "is not valid UTF-8: save the file as UTF-8"))?;
        Ok(Some(text.trim()).filter(|text| !text.is_empty()))
    }

    pub fn value(&self, column: &Column) -> Result<Option<&str>, RowFault> {
        Ok(self.text(column)?.filter(|text| !is_no_value(text.as_bytes())))
    }

    pub fn id(&self, column: &Column) -> Result<Option<&str>, RowFault> {
        self.read(column, cell::check_id)?;
        self.value(column)
    }

    /// From an amount in units of its currency.
    pub fn micros(&self, column: &Column) -> Result<Option<Micros>, RowFault> {
        self.read(column, cell::micros)
    }

    /// From an amount in micros.
    pub fn whole_micros(&self, column: &Column) -> Result<Option<Micros>, RowFault> {
        self.read(column, cell::whole_micros)
    }

    pub fn count(&self, column: &Column) -> Result<Option<u64>, RowFault> {
        self.read(column, cell::count)
    }

    /// The clearest mark of a total in any cell, and the place and the text of that cell.
    pub fn total_label(&self) -> Option<(TotalLabel, usize, &[u8])> {
        self.cells.iter().enumerate().filter_map(|(place, cell)| Some((TotalLabel::of(cell)?, place, &cell[..]))).max()
    }

    pub fn is_empty_at(&self, place: usize) -> bool {
        self.cells.get(place).is_some_and(|cell| cell.trim_ascii().is_empty() || is_no_value(cell))
    }

    /// `cause` continues "column NAME …".
    pub fn fault(&self, column: &Column, cause: impl Display) -> RowFault {
        RowFault { line: self.line, cause: format!("column {} {cause}", column.name) }
    }

    /// The message of a fault continues "the cell is X, which …".
    pub fn read<T, Fault: Display>(
        &self,
        column: &Column,
        parse: impl FnOnce(&str) -> Result<T, Fault>,
    ) -> Result<Option<T>, RowFault> {
        let Some(text) = self.value(column)? else { return Ok(None) };
        let rejected = |fault| self.fault(column, format!("is {}, which {fault}", Shown::of(text.as_bytes())));
        parse(text).map(Some).map_err(rejected)
    }
}
