//! A table whose columns have types, as CSV for spreadsheets or as Parquet for programs. Reports are such tables.

use std::io;
use std::sync::Arc;

use arrow_array::{ArrayRef, Float64Array, Int64Array, RecordBatch, StringArray, TimestampMillisecondArray};
use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::money::Micros;
use clicktally_proto::text::time::format_time;
use parquet::arrow::ArrowWriter;

use crate::table;
use crate::totals::in_units;

/// How a row gives the cell of a column. `None` is null.
pub enum Cells<R> {
    Text(fn(&R) -> Option<String>),
    Whole(fn(&R) -> Option<i64>),
    /// A ratio or a share; never money.
    Fraction(fn(&R) -> Option<f64>),
    Time(fn(&R) -> Option<UnixMillis>),
    /// Money. A CSV has it in units, with two to six decimals, and Parquet in micros.
    Amount(fn(&R) -> Micros),
}

/// # Errors
/// Only if memory is short.
pub fn to_csv<R>(columns: &[(&str, Cells<R>)], rows: &[R]) -> io::Result<Vec<u8>> {
    table::write_by(columns, rows, |cells, row| {
        let cell = match cells {
            Cells::Text(of) => of(row).as_deref().map(table::text),
            Cells::Whole(of) => of(row).map(|number| number.to_string()),
            Cells::Fraction(of) => of(row).map(|number| number.to_string()),
            Cells::Time(of) => of(row).map(format_time),
            Cells::Amount(of) => Some(in_units(of(row))),
        };
        cell.unwrap_or_default()
    })
}

/// The schema depends on the columns alone, so that files of several answers can be read as one.
///
/// # Errors
/// There is no column.
pub fn to_parquet<R>(columns: &[(&str, Cells<R>)], rows: &[R]) -> io::Result<Vec<u8>> {
    let array = |cells: &Cells<R>| -> ArrayRef {
        match cells {
            Cells::Text(of) => Arc::new(StringArray::from_iter(rows.iter().map(of))),
            Cells::Whole(of) => Arc::new(Int64Array::from_iter(rows.iter().map(of))),
            Cells::Fraction(of) => Arc::new(Float64Array::from_iter(rows.iter().map(of))),
            Cells::Amount(of) => Arc::new(Int64Array::from_iter_values(rows.iter().map(of))),
            Cells::Time(of) => {
                let times = rows.iter().map(|row| of(row).map(u64::cast_signed));
                Arc::new(TimestampMillisecondArray::from_iter(times).with_timezone("UTC"))
            }
        }
    };
    let arrays = columns.iter().map(|(name, cells)| (name, array(cells), true));
    let batch = RecordBatch::try_from_iter_with_nullable(arrays).map_err(io::Error::other)?;
    let mut writer = ArrowWriter::try_new(Vec::new(), batch.schema(), None)?;
    writer.write(&batch)?;
    Ok(writer.into_inner()?)
}
