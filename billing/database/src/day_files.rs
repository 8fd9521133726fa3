//! What reports need of the archive. Rows travel as tuples of PostgreSQL's binary `COPY`, one behind the other.

use std::fmt::Debug;
use std::ops::Range;
use std::sync::Arc;

use clicktally_proto::event_time::Minute;
use futures::future::BoxFuture;
use serde::{Deserialize, Serialize};
use sqlx::FromRow;

use crate::day::Day;
use crate::error::DatabaseError;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ColumnType {
    Bigint,
    Timestamp,
    Text,
    Bytes,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Column {
    pub name: &'static str,
    pub of_type: ColumnType,
}

/// A row of `reports.day_file`.
#[derive(Debug, Clone, FromRow, Serialize, Deserialize)]
pub struct DayFile {
    pub file: String,
    pub rows: i64,
    pub bytes: i64,
    /// The whole hash, or the digits that the file's name has.
    pub sha256: String,
}

#[derive(Debug)]
pub struct WrittenFile {
    pub file: String,
    pub bytes: i64,
    pub sha256: String,
}

/// Which rows are read, by their first three columns. The default is all of them.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Wanted {
    /// In order.
    pub first_ids: Option<Arc<[i64]>>,
    pub second_id: Option<i64>,
    /// In order, and apart.
    pub times: Option<Arc<[Range<Minute>]>>,
}

/// Has all files of reports.
pub(crate) const REPORTS_FOLDER: &str = "reports";

/// Has the files of a day's copy.
pub(crate) fn folder_of(day: Day) -> String {
    format!("{REPORTS_FOLDER}/day={day}")
}

/// The part of the archive that has the copies. Its methods fail with `DayFileLost` or `Archive`.
pub trait DayFiles: Debug + Send + Sync {
    /// Stores the tuples durably, as `STEM-HASH.parquet`. `HASH` is the first 16 digits of the file's SHA-256.
    fn write(
        &self,
        stem: String,
        columns: Vec<Column>,
        tuples: Vec<u8>,
    ) -> BoxFuture<'_, Result<WrittenFile, DatabaseError>>;

    /// The wanted tuples, in their order.
    fn read(&self, file: DayFile, wanted: Wanted) -> BoxFuture<'_, Result<Vec<u8>, DatabaseError>>;

    /// Compares the file with its hash.
    fn verify(&self, file: DayFile) -> BoxFuture<'_, Result<(), DatabaseError>>;

    /// The names of the stored files in a folder and below it.
    fn list(&self, folder: String) -> BoxFuture<'_, Result<Vec<String>, DatabaseError>>;

    fn remove(&self, files: Vec<String>) -> BoxFuture<'_, Result<(), DatabaseError>>;
}
