//! Turns tuples of PostgreSQL's binary `COPY` into a Parquet file, and the wanted rows of such a file back.

use std::sync::Arc;

use arrow_array::cast::AsArray;
use arrow_array::types::{Int64Type, TimestampMicrosecondType};
use arrow_array::{Array, ArrayRef, BinaryArray, BooleanArray, Int64Array, RecordBatch, StringArray};
use arrow_schema::ArrowError;
use arrow_schema::{DataType, Field, Schema, TimeUnit};
use clicktally_archive_file::seal::sealed;
use clicktally_database::day_files::{Column, ColumnType, Wanted};
use clicktally_proto::event_time::Minute;
use futures::TryStreamExt;
use parquet::arrow::arrow_reader::{ArrowPredicateFn, RowFilter};
use parquet::arrow::arrow_writer::ArrowWriterOptions;
use parquet::arrow::async_reader::AsyncFileReader;
use parquet::arrow::{ArrowWriter, ParquetRecordBatchStreamBuilder, ProjectionMask};
use parquet::basic::{Compression, Encoding, ZstdLevel};
use parquet::errors::{ParquetError, Result};
use parquet::file::metadata::RowGroupMetaData;
use parquet::file::properties::{EnabledStatistics, WriterProperties};
use parquet::file::statistics::Statistics;

/// Rows per row group, which is the minimum read for one campaign. Smaller groups would spend more on dictionaries than
/// they save.
const ROWS_PER_GROUP: usize = 8_192;
/// The columns by which rows are sorted and chosen.
const KEYS: usize = 3;
/// PostgreSQL counts time from 2000.
const EPOCH_MICROS: i64 = 946_684_800_000_000;
const NULL: i32 = -1;

/// # Errors
/// A text is not UTF-8.
pub fn encode(columns: &[Column], mut tuples: &[u8]) -> Result<Vec<u8>> {
    let mut properties = WriterProperties::builder()
        .set_compression(Compression::ZSTD(ZstdLevel::try_new(3)?))
        .set_max_row_group_row_count(Some(ROWS_PER_GROUP))
        .set_statistics_enabled(EnabledStatistics::None)
        .set_offset_index_disabled(true);
    for key in &columns[..KEYS] {
        properties = properties.set_column_statistics_enabled(key.name.into(), EnabledStatistics::Chunk);
    }
    for sketch in columns.iter().filter(|column| column.of_type == ColumnType::Bytes) {
        properties = properties
            .set_column_dictionary_enabled(sketch.name.into(), false)
            .set_column_encoding(sketch.name.into(), Encoding::DELTA_LENGTH_BYTE_ARRAY);
    }
    let field = |column: &Column| Ok(Field::new(column.name, array_of(column.of_type, &[])?.data_type().clone(), true));
    let schema = Arc::new(Schema::new(columns.iter().map(field).collect::<Result<Vec<_>>>()?));
    let options = ArrowWriterOptions::new().with_properties(properties.build()).with_skip_arrow_metadata(true);
    let mut writer = ArrowWriter::try_new_with_options(Vec::new(), Arc::clone(&schema), options)?;
    while !tuples.is_empty() {
        let mut values = vec![Vec::new(); columns.len()];
        while !tuples.is_empty() && values[0].len() < ROWS_PER_GROUP {
            tuples = &tuples[size_of::<i16>()..];
            values.iter_mut().for_each(|column| column.push(take_field(&mut tuples)));
        }
        let arrays = columns.iter().zip(&values).map(|(column, values)| array_of(column.of_type, values));
        writer.write(&RecordBatch::try_new(Arc::clone(&schema), arrays.collect::<Result<_>>()?)?)?;
    }
    Ok(sealed(writer.into_inner()?))
}

fn take_field<'a>(tuples: &mut &'a [u8]) -> Option<&'a [u8]> {
    let (length, rest) = tuples.split_first_chunk().expect("a field begins with its length");
    *tuples = rest;
    tuples.split_off(..usize::try_from(i32::from_be_bytes(*length)).ok()?)
}

fn array_of(of_type: ColumnType, values: &[Option<&[u8]>]) -> Result<ArrayRef> {
    let number = |field: &[u8]| i64::from_be_bytes(field.try_into().expect("a bigint or a time has eight bytes"));
    let numbers =
        |offset: i64| Int64Array::from_iter(values.iter().map(|value| value.map(|field| number(field) + offset)));
    Ok(match of_type {
        ColumnType::Bigint => Arc::new(numbers(0)),
        ColumnType::Timestamp => {
            Arc::new(numbers(EPOCH_MICROS).reinterpret_cast::<TimestampMicrosecondType>().with_timezone("UTC"))
        }
        ColumnType::Text => Arc::new(StringArray::try_from_binary(BinaryArray::from_iter(values.iter().copied()))?),
        ColumnType::Bytes => Arc::new(BinaryArray::from_iter(values.iter().copied())),
    })
}

/// Reads only the row groups that may have a wanted row. It decodes on the calling thread.
pub(super) async fn decode(file: Box<dyn AsyncFileReader>, wanted: Wanted) -> Result<Vec<u8>> {
    let mut reader = ParquetRecordBatchStreamBuilder::new(file).await?.with_batch_size(ROWS_PER_GROUP);
    if wanted != Wanted::default() {
        let groups = reader.metadata().row_groups().iter().enumerate();
        let groups = groups.filter(|(_, group)| overlaps(&wanted, bounds_of(group))).map(|(place, _)| place).collect();
        let keys = ProjectionMask::leaves(reader.parquet_schema(), 0..KEYS);
        let chosen = ArrowPredicateFn::new(keys, move |keys| choose(&wanted, &keys));
        reader = reader.with_row_groups(groups).with_row_filter(RowFilter::new(vec![Box::new(chosen)]));
    }
    let (mut batches, mut tuples) = (reader.build()?, Vec::new());
    while let Some(rows) = batches.try_next().await? {
        write_tuples(&rows, &mut tuples)?;
    }
    Ok(tuples)
}

/// The lowest and the highest value of each key.
type Bounds = [(i64, i64); KEYS];

fn bounds_of(group: &RowGroupMetaData) -> Bounds {
    std::array::from_fn(|key| match group.columns().get(key).and_then(|column| column.statistics()) {
        Some(Statistics::Int64(known)) => {
            (*known.min_opt().unwrap_or(&i64::MIN), *known.max_opt().unwrap_or(&i64::MAX))
        }
        _ => (i64::MIN, i64::MAX),
    })
}

fn overlaps(wanted: &Wanted, [first, second, time]: Bounds) -> bool {
    let micros = |minute: Minute| minute.start_ms().cast_signed() * 1_000;
    let has_id = |ids: &[i64]| ids.get(ids.partition_point(|id| *id < first.0)).is_some_and(|id| *id <= first.1);
    wanted.first_ids.as_deref().is_none_or(has_id)
        && wanted.second_id.is_none_or(|id| (second.0..=second.1).contains(&id))
        && wanted.times.as_deref().is_none_or(|times| {
            let next = times.get(times.partition_point(|range| micros(range.end) <= time.0));
            next.is_some_and(|range| micros(range.start) <= time.1)
        })
}

fn choose(wanted: &Wanted, keys: &RecordBatch) -> std::result::Result<BooleanArray, ArrowError> {
    let columns = keys.columns().iter().map(numbers_of).collect::<Option<Vec<&[i64]>>>();
    let Some(&[first, second, time]) = columns.as_deref() else {
        return Err(ArrowError::SchemaError("the file does not begin with two ids and a time".to_owned()));
    };
    let is_wanted = |row: usize| overlaps(wanted, [first[row], second[row], time[row]].map(|value| (value, value)));
    Ok(BooleanArray::from(Vec::from_iter((0..keys.num_rows()).map(is_wanted))))
}

fn numbers_of(column: &ArrayRef) -> Option<&[i64]> {
    let times = || Some(&column.as_primitive_opt::<TimestampMicrosecondType>()?.values()[..]);
    column.as_primitive_opt::<Int64Type>().map(|numbers| &numbers.values()[..]).or_else(times)
}

enum Values<'a> {
    /// A column of numbers, and an offset that is subtracted from each.
    Numbers(&'a [i64], i64),
    Bytes(&'a [i32], &'a [u8]),
}

fn write_tuples(rows: &RecordBatch, tuples: &mut Vec<u8>) -> Result<()> {
    let mut columns = Vec::new();
    for column in rows.columns() {
        let values = match (column.data_type(), numbers_of(column)) {
            (DataType::Timestamp(TimeUnit::Microsecond, _), Some(times)) => Values::Numbers(times, EPOCH_MICROS),
            (_, Some(numbers)) => Values::Numbers(numbers, 0),
            (DataType::Utf8, _) => {
                Values::Bytes(column.as_string::<i32>().value_offsets(), column.as_string::<i32>().values())
            }
            (DataType::Binary, _) => {
                Values::Bytes(column.as_binary::<i32>().value_offsets(), column.as_binary::<i32>().values())
            }
            (other, _) => return Err(ParquetError::General(format!("it has a column of the type {other}"))),
        };
        columns.push((column.nulls(), values));
    }
    let count = i16::try_from(columns.len()).map_err(|error| ParquetError::External(error.into()))?;
    for row in 0..rows.num_rows() {
        tuples.extend_from_slice(&count.to_be_bytes());
        for (nulls, values) in &columns {
            match *values {
                _ if nulls.is_some_and(|nulls| nulls.is_null(row)) => tuples.extend_from_slice(&NULL.to_be_bytes()),
                Values::Numbers(numbers, offset) => {
                    tuples.extend_from_slice(&8_i32.to_be_bytes());
                    tuples.extend_from_slice(&numbers[row].wrapping_sub(offset).to_be_bytes());
                }
                Values::Bytes(offsets, bytes) => {
                    let (from, to) = (offsets[row], offsets[row + 1]);
                    tuples.extend_from_slice(&(to - from).to_be_bytes());
                    tuples.extend_from_slice(&bytes[from.cast_unsigned() as usize..to.cast_unsigned() as usize]);
                }
            }
        }
    }
    Ok(())
}
