//! Finds what the archive holds about a person, and decodes whole files for a scan.

use std::collections::BTreeSet;
use std::sync::Arc;

use arrow::array::{Array, AsArray, BinaryArray, BooleanArray};
use arrow::compute::cast;
use arrow::datatypes::{DataType, Int64Type, UInt32Type, UInt64Type};
use arrow::error::ArrowError;
use arrow::record_batch::RecordBatch;
use bytes::Bytes;
use clicktally_archive_file::{FileError, conversions_in};
use clicktally_attribution::conversion::Conversion;
use clicktally_database::Database;
use clicktally_database::billing::rewrites::rewritable_files;
use clicktally_database::billing::{ArchivedStream, ManifestFile};
use clicktally_privacy::{Subject, Subjects};
use clicktally_proto::click::record::Click;
use clicktally_proto::verdict::Verdict;
use futures::TryStreamExt;
use futures::future::try_join_all;
use parquet::arrow::ProjectionMask;
use parquet::arrow::arrow_reader::{ArrowPredicateFn, ParquetRecordBatchReaderBuilder, RowFilter};
use parquet::arrow::async_reader::ParquetRecordBatchStreamBuilder;
use parquet::errors::ParquetError;

use super::search::{Logged, Place, READS_AT_ONCE, click_of, number, text, verdict_of};
use crate::archive::{ArchiveStore, StoredFile};
use crate::batch::numbers;
use crate::error::BillingError;

/// A row of the archive's clicks.
#[derive(Clone)]
pub enum Held {
    Click(Box<Click>),
    Malformed(Vec<u8>),
}

/// Which rows are wanted.
#[derive(Clone)]
enum Wanted {
    About(Subject),
    VerdictsOn(Arc<BTreeSet<u64>>),
    ConversionsOf(Subject, Arc<BTreeSet<u64>>),
}

impl Wanted {
    fn stream_and_columns(&self) -> (ArchivedStream, &'static [&'static str]) {
        match self {
            Wanted::About(_) => (ArchivedStream::Clicks, &["user_id", "ip_address", "raw"]),
            Wanted::VerdictsOn(_) => (ArchivedStream::Verdicts, &["click_id"]),
            Wanted::ConversionsOf(..) => (ArchivedStream::Conversions, &["user_id", "click_id"]),
        }
    }

    fn matches(&self, rows: &RecordBatch) -> Option<BooleanArray> {
        let strings = |name: &str| rows.column_by_name(name)?.as_string_opt::<i32>();
        match self {
            Wanted::About(subject) => {
                let (users, addresses, raw) = (strings("user_id")?, strings("ip_address")?, binary(rows, "raw")?);
                let mentioned = Subjects::of(std::slice::from_ref(subject));
                let is_match = |row: usize| match raw.is_valid(row) {
                    true => mentioned.is_in_bytes(raw.value(row)),
                    false => subject.matches(users.value(row), addresses.value(row)),
                };
                Some((0..rows.num_rows()).map(|row| Some(is_match(row))).collect())
            }
            Wanted::ConversionsOf(subject, clicks) => {
                let rows = strings("user_id")?.iter().zip(numbers::<UInt64Type>(rows, "click_id").ok()?.iter());
                let is_match = |(user, click): (Option<&str>, Option<u64>)| {
                    Some(subject.matches(user.unwrap_or_default(), "") || click.is_some_and(|id| clicks.contains(&id)))
                };
                Some(rows.map(is_match).collect())
            }
            Wanted::VerdictsOn(clicks) => {
                let ids = numbers::<UInt64Type>(rows, "click_id").ok()?;
                Some(ids.iter().map(|id| Some(id.is_some_and(|id| clicks.contains(&id)))).collect())
            }
        }
    }
}

fn binary<'a>(rows: &'a RecordBatch, name: &str) -> Option<&'a BinaryArray> {
    rows.column_by_name(name)?.as_binary_opt::<i32>()
}

/// The clicks of a subject, and the malformed records that mention it. Stops when it has more than `found_max`.
///
/// # Errors
/// `Database`; `Store`; `Parquet`.
pub async fn archived_about(
    database: &Database,
    store: &ArchiveStore,
    subject: &Subject,
    found_max: usize,
) -> Result<Vec<Logged<Held>>, BillingError> {
    search(database, store, &Wanted::About(subject.clone()), held_of, found_max).await
}

/// The verdicts on these click ids. Stops when it has more than `found_max`.
///
/// # Errors
/// `Database`; `Store`; `Parquet`.
pub async fn archived_verdicts_on(
    database: &Database,
    store: &ArchiveStore,
    clicks: BTreeSet<u64>,
    found_max: usize,
) -> Result<Vec<Logged<Verdict>>, BillingError> {
    search(database, store, &Wanted::VerdictsOn(Arc::new(clicks)), verdict_of, found_max).await
}

/// The conversions that name the subject or one of these click ids. Stops when it has more than `found_max`.
///
/// # Errors
/// `Database`; `Store`; `Parquet`; `ArchiveFile`.
pub async fn archived_conversions_of(
    database: &Database,
    store: &ArchiveStore,
    subject: &Subject,
    clicks: BTreeSet<u64>,
    found_max: usize,
) -> Result<Vec<Logged<Conversion>>, BillingError> {
    search(database, store, &Wanted::ConversionsOf(subject.clone(), Arc::new(clicks)), conversion_of, found_max).await
}

fn conversion_of(rows: &RecordBatch, row: usize) -> Result<Conversion, BillingError> {
    Ok(conversions_in(&rows.slice(row, 1))?.pop().ok_or(FileError::Mistyped("event_time_ms"))?)
}

async fn search<T: Send>(
    database: &Database,
    store: &ArchiveStore,
    wanted: &Wanted,
    value_of: fn(&RecordBatch, usize) -> Result<T, BillingError>,
    found_max: usize,
) -> Result<Vec<Logged<T>>, BillingError> {
    let _held = database.hold_archive_files().await?;
    // One statement lists them, so that a rewrite meanwhile hides none.
    let stored = rewritable_files(database, None).await?.into_iter().filter(|stored| !stored.is_replaced);
    let mut files: Vec<ManifestFile> = stored.map(|stored| stored.file).collect();
    files.retain(|file| file.stream == wanted.stream_and_columns().0);
    files.sort_by_key(|file| (file.log_generation, file.shard, file.offset_from));
    let mut found = Vec::new();
    for files in files.chunks(READS_AT_ONCE) {
        let reads: Vec<_> = files.iter().map(|file| matching_rows(store, file, wanted.clone(), found_max)).collect();
        let read = try_join_all(reads).await?;
        for (file, rows) in files.iter().zip(&read).flat_map(|(file, read)| read.iter().map(move |rows| (file, rows))) {
            for row in 0..rows.num_rows() {
                let offset = number(rows, "log_offset", row)?;
                let position = numbers::<UInt32Type>(rows, "position")?.value(row);
                let place = Place { partition: file.shard, generation: file.log_generation, offset, position };
                let (arrival_ms, value) = (number(rows, "arrival_ms", row)?, value_of(rows, row)?);
                found.push(Logged { place, arrival_ms, file: None, value });
            }
        }
        if found.len() > found_max {
            break;
        }
    }
    Ok(found)
}

async fn matching_rows(
    store: &ArchiveStore,
    file: &ManifestFile,
    wanted: Wanted,
    found_max: usize,
) -> Result<Vec<RecordBatch>, ParquetError> {
    let opened = ParquetRecordBatchStreamBuilder::new(StoredFile::new(store, file)).await?;
    let columns = ProjectionMask::columns(opened.parquet_schema(), wanted.stream_and_columns().1.iter().copied());
    let lacking = || ArrowError::SchemaError("an archive file lacks a column".to_owned());
    let matches = ArrowPredicateFn::new(columns, move |rows: RecordBatch| wanted.matches(&rows).ok_or_else(lacking));
    let filtered = opened.with_row_filter(RowFilter::new(vec![Box::new(matches)]));
    filtered.with_limit(found_max + 1).build()?.try_collect().await
}

fn held_of(rows: &RecordBatch, row: usize) -> Result<Held, BillingError> {
    let bytes =
        |name| binary(rows, name).filter(|column| column.is_valid(row)).map(|column| column.value(row).to_vec());
    if let Some(raw) = bytes("raw") {
        return Ok(Held::Malformed(raw));
    }
    Ok(Held::Click(Box::new(Click {
        user_id: text(rows, "user_id", row),
        ip_address: text(rows, "ip_address", row),
        device_type: text(rows, "device_type", row),
        country: text(rows, "country", row),
        region: text(rows, "region", row),
        ad_format: text(rows, "ad_format", row),
        cost_per_click_micros: numbers::<Int64Type>(rows, "cost_per_click_micros")?.value(row),
        impression_token: bytes("impression_token").unwrap_or_default(),
        attributes: text(rows, "attributes", row),
        ..click_of(rows, row)?
    })))
}

/// Every file at the archive's location, whether the manifest names it or not.
///
/// # Errors
/// `Store`.
pub async fn every_file(store: &ArchiveStore) -> Result<Vec<String>, BillingError> {
    store.files("").await
}

/// `None`: the file was removed.
///
/// # Errors
/// `Store`.
pub async fn read_if_present(store: &ArchiveStore, name: &str) -> Result<Option<Vec<u8>>, BillingError> {
    match store.read(name).await {
        Err(BillingError::Store(object_store::Error::NotFound { .. })) => Ok(None),
        read => Ok(Some(read?.into())),
    }
}

/// The fields of one record, by name.
pub type Fields<'a> = [(&'a str, &'a [u8])];

/// Hands over each row of any Parquet file, without its nulls, numbers and times.
///
/// # Errors
/// The file cannot be decoded, or has a nested column.
pub fn each_row(file: Vec<u8>, take: &mut dyn FnMut(&Fields<'_>)) -> Result<(), ParquetError> {
    for rows in ParquetRecordBatchReaderBuilder::try_new(Bytes::from(file))?.build()? {
        let rows = rows?;
        let mut columns = Vec::new();
        for (field, column) in rows.schema_ref().fields().iter().zip(rows.columns()) {
            if !column.data_type().is_primitive() && *column.data_type() != DataType::Boolean {
                columns.push((field.name().as_str(), cast(column, &DataType::Binary)?.as_binary::<i32>().clone()));
            }
        }
        for row in 0..rows.num_rows() {
            let filled = columns.iter().filter(|(_, column)| column.is_valid(row));
            take(&filled.map(|(name, column)| (*name, column.value(row))).collect::<Vec<_>>());
        }
    }
    Ok(())
}
