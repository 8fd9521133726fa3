//! Tables as CSV.

use std::io;

/// A heading, and what stands under it for a row.
pub(crate) type Column<Row> = (&'static str, fn(&Row) -> String);

/// # Errors
/// Only if memory is short.
pub(crate) fn write<Row>(columns: &[Column<Row>], rows: impl IntoIterator<Item = Row>) -> io::Result<Vec<u8>> {
    write_by(columns, rows, |cell, row| cell(row))
}

/// Writes a CSV table with columns of any type. `cell` renders a column's value for a row.
pub(crate) fn write_by<Kind, Row>(
    columns: &[(&str, Kind)],
    rows: impl IntoIterator<Item = Row>,
    cell: impl Fn(&Kind, &Row) -> String,
) -> io::Result<Vec<u8>> {
    let mut writer = csv::Writer::from_writer(Vec::new());
    writer.write_record(columns.iter().map(|(heading, _)| heading))?;
    for row in rows {
        writer.write_record(columns.iter().map(|(_, kind)| cell(kind, &row)))?;
    }
    writer.into_inner().map_err(csv::IntoInnerError::into_error)
}

/// A text of a customer. Spreadsheets run a cell that begins like a formula, and leave one with an apostrophe alone.
pub fn text(text: &str) -> String {
    if text.starts_with(['=', '+', '-', '@', '\t', '\r']) { format!("'{text}") } else { text.to_owned() }
}

pub(crate) fn optional(text: Option<&String>) -> String {
    text.map_or_else(String::new, |text| self::text(text))
}
