//! A table whose columns have types, as CSV for spreadsheets or as Parquet for programs.

use clicktally_forms::typed_table::{Cells, to_parquet};
use parquet::file::reader::SerializedFileReader;
use parquet::record::Field;
use parquet::record::reader::RowIter;

#[test]
fn parquet_keeps_types_nulls_and_texts_that_look_like_formulas() {
    let columns: [(_, Cells<Option<i64>>); 3] = [
        ("start", Cells::Time(|_| Some(60_000))),
        ("ad", Cells::Text(|_| Some("=1".to_owned()))),
        ("micros", Cells::Whole(|micros| *micros)),
    ];
    let file = bytes::Bytes::from(to_parquet(&columns, &[Some(i64::MAX), None]).unwrap());
    let rows = RowIter::from_file_into(Box::new(SerializedFileReader::new(file).unwrap()))
        .map(|row| row.unwrap().into_columns());
    let found: Vec<Field> = rows.flatten().map(|(_, field)| field).collect();
    let row = |micros| [Field::TimestampMillis(60_000), Field::Str("=1".to_owned()), micros];
    assert_eq!(found, [row(Field::Long(i64::MAX)), row(Field::Null)].concat());
}
