//! The texts of any Parquet file, for a search that trusts no schema.

use arrow_array::Array;
use arrow_array::cast::AsArray;
use arrow_cast::cast;
use arrow_schema::DataType;
use bytes::Bytes;
use parquet::arrow::arrow_reader::ParquetRecordBatchReaderBuilder;

use crate::file_error::FileError;

/// The fields of one record, by name.
pub type TextFields<'a> = [(&'a str, &'a [u8])];

/// Hands over each row of any Parquet file, without its nulls, numbers and times.
///
/// # Errors
/// The file cannot be decoded, or has a nested column.
pub fn each_text_row(file: Bytes, take: &mut dyn FnMut(&TextFields<'_>)) -> Result<(), FileError> {
    for rows in ParquetRecordBatchReaderBuilder::try_new(file)?.build()? {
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
