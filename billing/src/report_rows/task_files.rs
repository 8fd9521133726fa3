//! The files of reports that one task writes.

use std::collections::BTreeMap;

use clicktally_archive::work::Context;
use clicktally_archive::{ArchiveError, ReportFiles};
use clicktally_database::Day;
use clicktally_database::reports::files::{AdRow, FileRows, Kind, ReportFile};
use tokio::runtime::Handle;

use super::record::Texts;

/// The buffered rows of one kind take at most 1/24 of a task's memory, because a task writes up to seven kinds.
const MEMORY_SHARE: usize = 24;
const FILE_BYTES_MIN: usize = 1 << 20;

/// The report files of one task. Unlisted files are deleted, so a later attempt must not reuse such a task's result. To
/// prevent that, the task includes its attempt's time in its fields.
pub(crate) struct TaskFiles {
    store: ReportFiles,
    day: Day,
    /// Follows the kind in the name of each file.
    tag: String,
    bytes_max: usize,
    unwritten: BTreeMap<Kind, FileRows>,
    written: Vec<ReportFile>,
}

impl TaskFiles {
    pub(crate) fn new(context: &Context<'_>, day: Day) -> TaskFiles {
        let bytes_max = (context.memory_bytes_max() / MEMORY_SHARE).max(FILE_BYTES_MIN);
        let store = ReportFiles::in_task(context.store);
        TaskFiles { store, day, tag: String::new(), bytes_max, unwritten: BTreeMap::new(), written: Vec::new() }
    }

    pub(crate) fn tagged(self, tag: String) -> TaskFiles {
        TaskFiles { tag, ..self }
    }

    /// Returns the buffer for this kind, with room for one more row. A full buffer is written to a file first.
    pub(crate) fn of(&mut self, kind: Kind) -> Result<&mut FileRows, ArchiveError> {
        let rows = self.unwritten.entry(kind).or_insert_with(|| FileRows::new(kind));
        if rows.is_full(self.bytes_max) {
            self.written.extend(Handle::current().block_on(rows.store(&self.store, self.day, &self.tag))?);
        }
        Ok(rows)
    }

    pub(crate) fn add<'a>(
        &mut self,
        kind: Kind,
        rows: impl IntoIterator<Item = &'a AdRow>,
        texts: &mut Texts,
    ) -> Result<(), ArchiveError> {
        rows.into_iter().try_for_each(|row| Ok(self.of(kind)?.add(row, texts.labels(row))?))
    }

    pub(crate) fn finish(mut self) -> Result<Vec<ReportFile>, ArchiveError> {
        for mut rows in self.unwritten.into_values() {
            self.written.extend(Handle::current().block_on(rows.store(&self.store, self.day, &self.tag))?);
        }
        Ok(self.written)
    }
}
