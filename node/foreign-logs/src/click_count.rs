//! A column that counts the clicks of a row, or marks the row as a click.
//!
//! A row is one click, so a count of 0 or 1 is obeyed. A larger count belongs to a report, which has no single clicks that
//! could be judged, told from their copies, or proved.

use clicktally_proto::click::consent::consent_word;
use clicktally_proto::text::cell;

use crate::columns::{Columns, ColumnsFault};
use crate::fields::{FieldValue, Fields};
use crate::header::is_same_name;
use crate::skip::{Shown, SkipReason};

const NAMES: [&str; 5] = ["clicks", "click", "clicked", "is_click", "click_count"];

fn counts_clicks(name: &str, columns: &Columns) -> bool {
    if columns.is_mapped("clicks") {
        return columns.theirs("clicks") == Some(name);
    }
    NAMES.iter().any(|known| is_same_name(known, name)) && !columns.names(name)
}

/// Refuses a table that has no event ids, and sums under a name such as `Link clicks` or `Impressions`.
pub(crate) fn check_header(
    names: &[String],
    columns: &Columns,
    has_condition: &dyn Fn(&str) -> bool,
) -> Result<(), ColumnsFault> {
    let is_log = |name: &String| columns.theirs("event_id") == Some(name) || counts_clicks(name, columns);
    let has_sums = |name: &&String| {
        let lower = name.to_lowercase();
        (lower.contains("clicks") || lower.contains("impressions")) && !columns.names(name) && !has_condition(name)
    };
    match names.iter().find(has_sums) {
        Some(name) if !names.iter().any(is_log) => Err(ColumnsFault::Report(name.clone())),
        _ => Ok(()),
    }
}

/// A condition on the column decides in its place, but cannot make one click of several.
pub(crate) fn check_row(
    fields: &Fields<'_>,
    columns: &Columns,
    has_condition: &dyn Fn(&str) -> bool,
) -> Result<(), SkipReason> {
    for (name, value) in fields.iter().filter(|(name, _)| counts_clicks(name, columns)) {
        let bytes = match value.meant() {
            FieldValue::Absent => &[][..],
            FieldValue::Bytes(bytes) => bytes.trim_ascii(),
            FieldValue::Float(text) => text.as_bytes(),
            // An object of this name describes the click.
            FieldValue::Fault(_) => continue,
        };
        let text = String::from_utf8_lossy(bytes);
        let is_empty = bytes.iter().all(|byte| *byte == b'-');
        let count = if is_empty { Some(0) } else { consent_word(&text).map(u64::from).or(cell::count(&text).ok()) };
        let is_asked = || has_condition(name) || has_condition("clicks");
        match count {
            Some(1) => {}
            Some(0) | None if is_asked() => {}
            Some(0) => return Err(SkipReason::NoClick { field: "clicks", value: Some(Shown::of(bytes)), clicks: "1" }),
            _ => return Err(SkipReason::NotOneClick { field: name.to_owned(), value: Shown::of(bytes) }),
        }
    }
    Ok(())
}
