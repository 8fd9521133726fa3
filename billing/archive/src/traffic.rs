//! Counts the bytes that pass through the holder of a store.
//!
//! Tasks have a counter of their own. So the store of a nightly run counts what its coordinator handles, which more
//! executors cannot speed up. The lists of pieces in jobs and receipts are not counted.

use std::collections::BTreeMap;

use parking_lot::Mutex;

/// Bytes by their subject, which names a stage or a top folder of the archive.
#[derive(Debug, Default)]
pub struct Traffic(Mutex<BTreeMap<String, u64>>);

impl Traffic {
    /// Returns the counts, and starts again from zero.
    pub fn take(&self) -> BTreeMap<String, u64> {
        std::mem::take(&mut self.0.lock())
    }

    /// `what` is `tasks`, `outputs` or `records`. `name` is the name of a task, or of one of its objects.
    pub(crate) fn add_work(&self, what: &str, name: &str, bytes: u64) {
        self.add(format!("{what} of {}", name.split('.').nth(1).unwrap_or_default()), bytes);
    }

    /// For bytes that were read or written. The archive's id, which is in no folder, is not counted.
    pub(crate) fn add_file(&self, name: &str, bytes: u64) {
        if let Some((folder, _)) = name.split_once('/') {
            self.add(format!("files in {folder}"), bytes);
        }
    }

    fn add(&self, subject: String, bytes: u64) {
        *self.0.lock().entry(subject).or_default() += bytes;
    }
}
