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

/// The part of the archive that has the copies. Its methods fail with `DayFileLost` or `Archive`.
pub trait DayFiles: Debug + Send + Sync {
    /// Stores the tuples durably, under a name that begins with `name` and depends on their content.
    fn write(
        &self,
        day: Day,
        name: String,
        columns: Vec<Column>,
        tuples: Vec<u8>,
    ) -> BoxFuture<'_, Result<WrittenFile, DatabaseError>>;

    /// The wanted tuples, in their order.
    fn read(&self, file: DayFile, wanted: Wanted) -> BoxFuture<'_, Result<Vec<u8>, DatabaseError>>;

    /// Compares the file with its hash.
    fn verify(&self, file: DayFile) -> BoxFuture<'_, Result<(), DatabaseError>>;

    /// The names of the stored files of a day, or of all days.
    fn list(&self, day: Option<Day>) -> BoxFuture<'_, Result<Vec<String>, DatabaseError>>;

    fn remove(&self, files: Vec<String>) -> BoxFuture<'_, Result<(), DatabaseError>>;
}
