//! What a file holds, to compare with what the manifest says of it.

use std::collections::BTreeSet;
use std::ops::{Range, RangeInclusive};

use arrow_array::cast::AsArray;
use arrow_array::types::{ArrowPrimitiveType, UInt32Type, UInt64Type};
use arrow_array::{PrimitiveArray, RecordBatch};
use bytes::Bytes;
use clicktally_proto::event_time::{DAY_MS, UnixMillis};
use parquet::arrow::ProjectionMask;
use parquet::arrow::arrow_reader::ParquetRecordBatchReaderBuilder;

use crate::file_error::FileError;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct FileFacts {
    pub rows: u64,
    pub malformed_rows: u64,
    /// Where its first and its last record are in the log; `None` if there is no row.
    pub offsets: Option<RangeInclusive<u64>>,
    /// Whether the rows are in strictly increasing log order, so that no record occurs twice.
    pub is_in_order: bool,
    /// `(earliest, latest)`; `None` if all rows are malformed.
    pub event_times_ms: Option<(UnixMillis, UnixMillis)>,
    /// The starts of the days of those times, in UTC.
    pub days: BTreeSet<UnixMillis>,
}

impl FileFacts {
    /// Whether the file's rows are in offset order, and all within `span`.
    pub fn is_within(&self, span: &Range<u64>) -> bool {
        self.is_in_order
            && self.offsets.as_ref().is_none_or(|own| span.contains(own.start()) && span.contains(own.end()))
    }
}

/// # Errors
/// `Parquet`; `Columns`; `Mistyped`.
pub fn inspect(content: &Bytes) -> Result<FileFacts, FileError> {
    let file = ParquetRecordBatchReaderBuilder::try_new(content.clone())?;
    let wanted = ProjectionMask::columns(file.parquet_schema(), ["log_offset", "position", "event_time_ms"]);
    let mut facts = FileFacts { is_in_order: true, ..FileFacts::default() };
    let mut last: Option<(u64, u32)> = None;
    for rows in file.with_projection(wanted).build()? {
        let rows = rows?;
        let positions = numbers::<UInt32Type>(&rows, "position")?.values();
        for place in offsets_in(&rows)?.iter().copied().zip(positions.iter().copied()) {
            facts.is_in_order &= last < Some(place);
            let first = facts.offsets.as_ref().map_or(place.0, |offsets| *offsets.start());
            facts.offsets = Some(first.min(place.0)..=place.0);
            last = Some(place);
        }
        for time in numbers::<UInt64Type>(&rows, "event_time_ms")? {
            let Some(time) = time else {
                facts.malformed_rows += 1;
                continue;
            };
            let (earliest, latest) = facts.event_times_ms.unwrap_or((time, time));
            facts.event_times_ms = Some((earliest.min(time), latest.max(time)));
            facts.days.insert(time - time % DAY_MS);
        }
        facts.rows += rows.num_rows() as u64;
    }
    Ok(facts)
}

pub(crate) fn offsets_in(rows: &RecordBatch) -> Result<&[u64], FileError> {
    Ok(numbers::<UInt64Type>(rows, "log_offset")?.values())
}

fn numbers<'a, T: ArrowPrimitiveType>(
    rows: &'a RecordBatch,
    name: &'static str,
) -> Result<&'a PrimitiveArray<T>, FileError> {
    rows.column_by_name(name).and_then(|column| column.as_primitive_opt()).ok_or(FileError::Mistyped(name))
}

/// The arrival time of the newest record in a file of any stream. `None` if the file has no records or is damaged.
pub fn last_arrival_ms(content: Bytes) -> Option<UnixMillis> {
    let builder = ParquetRecordBatchReaderBuilder::try_new(content).ok()?;
    let arrivals = ProjectionMask::columns(builder.parquet_schema(), ["arrival_ms"]);
    let batches = builder.with_projection(arrivals).build().ok()?.map_while(Result::ok);
    batches.filter_map(|batch| batch.columns().first()?.as_primitive_opt::<UInt64Type>()?.iter().flatten().max()).max()
}
