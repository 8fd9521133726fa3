//! Prints a verb's result: one JSON line, or a table of its fields.

use clicktally_agent::terminal::printable;
use comfy_table::presets::ASCII_FULL_CONDENSED;
use comfy_table::{ContentArrangement, Table};
use serde::Serialize;
use serde_json::Value;

use super::{Output, say};

/// The width of a fitted table, in characters.
const WIDTH_MAX: u16 = 100;

/// Prints one JSON line, or a table of the fields. A list becomes a separate table.
pub(super) fn show(result: &impl Serialize, output: Output) -> anyhow::Result<()> {
    let value = serde_json::to_value(result)?;
    if output == Output::Json {
        say(&value.to_string());
        return Ok(());
    }
    let mut fields = Table::new();
    for (name, value) in value.as_object().into_iter().flatten() {
        match value.as_array().filter(|rows| rows.iter().any(Value::is_object)) {
            Some(rows) => say(&format!("{name}\n{}", table_of(rows))),
            None => {
                fields.add_row([name.clone(), plain(value)]);
            }
        }
    }
    if !fields.is_empty() {
        say(&fields.to_string());
    }
    Ok(())
}

/// Prints a line that precedes a result. Beside JSON it goes to standard error, so that a script can parse the output.
pub(super) fn remark(text: &str, output: Output) {
    if output == Output::Json { tracing::warn!("{text}") } else { say(text) }
}

/// Prints a table whose cells wrap where it would be wider than [`WIDTH_MAX`].
pub(super) fn show_fitted(mut table: Table) {
    table.load_preset(ASCII_FULL_CONDENSED);
    say(&table.set_content_arrangement(ContentArrangement::Dynamic).set_width(WIDTH_MAX).to_string());
}

/// Prints these columns of a list under its name, fitted. An empty list prints nothing.
/// Headers leave out the ending `_clicks`, to save width.
pub(super) fn show_columns(name: &str, rows: &Value, columns: &[&str]) {
    let mut table = Table::new();
    table.set_header(columns.iter().map(|column| column.trim_end_matches("_clicks")));
    for row in rows.as_array().into_iter().flatten() {
        table.add_row(columns.iter().map(|column| plain(&row[column])));
    }
    if !table.is_empty() {
        say(&format!("\n{name}"));
        show_fitted(table);
    }
}

fn table_of(rows: &[Value]) -> Table {
    let mut table = Table::new();
    if let Some(first) = rows.first().and_then(Value::as_object) {
        table.set_header(first.keys());
    }
    for row in rows.iter().filter_map(Value::as_object) {
        table.add_row(row.values().map(plain));
    }
    table
}

/// The text of a cell. It may come from a visitor or from a file.
pub(super) fn plain(value: &Value) -> String {
    match value {
        Value::String(text) => printable(text),
        Value::Null => String::new(),
        other => printable(&other.to_string()),
    }
}
