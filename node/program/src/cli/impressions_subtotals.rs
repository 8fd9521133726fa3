//! Tells the subtotals of an export from rows with a name such as `Total Sport`. Only their counts can show that. Pure.

use std::collections::BTreeMap;

use anyhow::bail;
use clicktally_foreign_logs::total_label::TotalLabel;

/// A complete row with a word such as `Total`.
pub(super) struct Labelled<Key> {
    pub(super) key: Key,
    pub(super) count: u64,
    pub(super) line: u64,
    /// [`TotalLabel::Whole`] if the row cannot be taken for data without asking.
    pub(super) label: TotalLabel,
}

pub(super) struct Subtotals<Key> {
    /// The sum of the counts before each row without a label.
    running: Vec<u64>,
    /// By the text of the label, each with the number of rows without a label that precede it.
    labelled: BTreeMap<Vec<u8>, Vec<(usize, Labelled<Key>)>>,
    pub(super) labelled_rows: usize,
}

impl<Key> Subtotals<Key> {
    pub(super) fn new() -> Self {
        Subtotals { running: vec![0], labelled: BTreeMap::new(), labelled_rows: 0 }
    }

    pub(super) fn plain_rows(&self) -> usize {
        self.running.len() - 1
    }

    pub(super) fn pass(&mut self, count: u64) {
        self.running.push(self.running[self.plain_rows()].saturating_add(count));
    }

    pub(super) fn hold(&mut self, text: &[u8], row: Labelled<Key>) {
        let place = self.plain_rows();
        self.labelled.entry(text.to_ascii_lowercase()).or_default().push((place, row));
        self.labelled_rows += 1;
    }

    /// Returns the labelled rows that are data. The rows of a label are subtotals if each is the sum of rows directly above or
    /// below it, and `may_sum` agrees.
    ///
    /// # Errors
    /// A row looks like a total, and is no such sum.
    pub(super) fn data(self, may_sum: impl Fn(&Labelled<Key>) -> bool) -> anyhow::Result<Vec<Labelled<Key>>> {
        let (running, mut data) = (&self.running, Vec::new());
        // If every row has the same label, it is a name.
        let has_others = running.len() > 1 || self.labelled.len() > 1;
        let is_sum = |(place, row): &(usize, Labelled<Key>)| {
            let ends = [running[*place].checked_sub(row.count), running[*place].checked_add(row.count)];
            may_sum(row) && ends.into_iter().flatten().any(|sum| running.binary_search(&sum).is_ok())
        };
        for rows in self.labelled.into_values() {
            match rows.iter().find(|row| !is_sum(row)) {
                None if has_others => {}
                Some((_, Labelled { line, label: TotalLabel::Whole, .. })) if has_others => bail!(
                    "line {line} looks like a total, and is not the sum of the rows beside it: remove it, or pass --no-subtotals \
                     if the word is a name"
                ),
                _ => data.extend(rows.into_iter().map(|(_, row)| row)),
            }
        }
        Ok(data)
    }
}
