//! CT-4: the revision of a row in PostgreSQL never goes back, and a final row never changes.

use std::collections::BTreeMap;

use super::{Invariant, Violation};
use crate::database::AdMinute;
use crate::oracle::RowKey;

/// Watches successive readings of `reports.ad_minute`.
#[derive(Debug, Default)]
pub struct RevisionsRise {
    rows: BTreeMap<RowKey, AdMinute>,
    violations: Vec<Violation>,
}

impl RevisionsRise {
    pub fn observe(&mut self, rows: Vec<AdMinute>) {
        for row in rows {
            let key = row.key();
            if let Some(before) = self.rows.get(&key) {
                let changed = *before != row;
                if row.revision < before.revision
                    || (changed && (before.state == "final" || row.revision == before.revision))
                {
                    let detail = format!("{before:?} became {row:?}");
                    self.violations.push(Violation { invariant: Invariant::PublishedRows, detail });
                }
            }
            self.rows.insert(key, row);
        }
    }

    /// The database was restored to an older state: these rows are the current ones from now on.
    pub fn restored(&mut self, rows: Vec<AdMinute>) {
        self.rows = rows.into_iter().map(|row| (row.key(), row)).collect();
    }

    /// The violations found so far.
    pub fn violations(&self) -> &[Violation] {
        &self.violations
    }

    pub fn finish(self) -> Vec<Violation> {
        self.violations
    }
}
