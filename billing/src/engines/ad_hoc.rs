//! What a query that a person writes is given besides its statement, and how far it has read its files.

use std::ops::RangeInclusive;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use clicktally_database::Day;

/// The stack that each thread needs for the largest statement. Only what is used takes memory.
pub const STACK_BYTES: usize = 256 << 20;

#[derive(Debug, Clone)]
pub struct QueryOptions {
    /// The days of the clicks and windows. Files also have clicks of neighbouring days, which the tables show as well.
    pub days: RangeInclusive<Day>,
    pub memory_bytes_max: usize,
    /// Rows that were read from archive files and windows.
    pub progress: Arc<RowProgress>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AnswerForm {
    /// For people.
    Table,
    Csv,
    /// An object on each line.
    Json,
    Parquet,
}

/// Rows of archive files. People read the numbers, so all accesses are relaxed.
#[derive(Debug, Default)]
pub struct RowProgress {
    expected: AtomicU64,
    read: AtomicU64,
}

impl RowProgress {
    /// 0 before the first file is read.
    pub fn expected(&self) -> u64 {
        self.expected.load(Ordering::Relaxed)
    }

    pub fn read(&self) -> u64 {
        self.read.load(Ordering::Relaxed)
    }

    pub fn begin(&self, expected: u64) {
        self.read.store(0, Ordering::Relaxed);
        self.expected.store(expected, Ordering::Relaxed);
    }

    pub fn set_read(&self, rows: u64) {
        self.read.store(rows, Ordering::Relaxed);
    }
}
