//! Warnings that would otherwise repeat with every row or batch.

use std::collections::BTreeSet;
use std::sync::{Mutex, PoisonError};

use clicktally_foreign_logs::click_row::ClickRow;

/// A log may hold any number of unknown campaigns. Status and data quality show the further ones.
const SUBJECTS_MAX: usize = 100;

/// Logs the warning, unless this process has warned of the same subject.
pub(crate) fn warn_once(subject: &str, warning: impl FnOnce() -> String) {
    static TOLD: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());
    let mut told = TOLD.lock().unwrap_or_else(PoisonError::into_inner);
    if told.len() < SUBJECTS_MAX && !told.contains(subject) {
        told.insert(subject.to_owned());
        tracing::warn!("{}", warning());
    }
}

pub(crate) fn warn_of_dropped(row: &ClickRow) {
    for (field, why) in &row.dropped {
        warn_once(field, || {
            format!("line {}: {field} {why}; the click counts, and further such lines are not named", row.line)
        });
    }
}
