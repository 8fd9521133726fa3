//! Merges files that are consecutive in the log.

use std::ops::Range;

use arrow_array::{BooleanArray, RecordBatch, RecordBatchReader};
use arrow_select::filter::filter_record_batch;
use bytes::Bytes;
use parquet::arrow::ArrowWriter;
use parquet::arrow::arrow_reader::{ParquetRecordBatchReader, ParquetRecordBatchReaderBuilder};

use crate::encode::{ROWS_PER_BATCH, writer_properties};
use crate::file_error::FileError;
use crate::inspect::offsets_in;
use crate::seal::sealed;

#[derive(Debug)]
pub struct MergedFile {
    /// The indexes of the input files that were merged into this file; at least two.
    pub parts: Range<usize>,
    pub content: Bytes,
}

/// Merges adjacent files that have the same columns. Files of different builds may differ, and then stay apart so that
/// no column is dropped or invented. Each result is read back and compared with its parts, because they are deleted
/// afterwards.
///
/// # Errors
/// `Parquet`; `Columns`; `MergeDiffers`.
pub fn merge(files: &[Bytes]) -> Result<Vec<MergedFile>, FileError> {
    let schemas = files.iter().map(|file| Ok(rows_of(file)?.schema())).collect::<Result<Vec<_>, FileError>>()?;
    let (mut merged, mut parts) = (Vec::new(), 0..0);
    for alike in schemas.chunk_by(|one, next| one == next) {
        parts = parts.end..parts.end + alike.len();
        let [schema, _, ..] = alike else { continue };
        let mut writer = ArrowWriter::try_new(Vec::new(), schema.clone(), Some(writer_properties()?))?;
        for part in &files[parts.clone()] {
            for rows in rows_of(part)? {
                writer.write(&rows?)?;
            }
        }
        let content = Bytes::from(sealed(writer.into_inner()?));
        require_same_rows(&files[parts.clone()], &content)?;
        merged.push(MergedFile { parts: parts.clone(), content });
    }
    Ok(merged)
}

/// Builds one file from the rows of each part that lie within that part's offset range.
///
/// # Errors
/// `Parquet`; `Mistyped`; `OtherRecords` without a part, or if their columns differ.
pub fn cut(parts: &[(Bytes, Range<u64>)]) -> Result<Bytes, FileError> {
    let schema = rows_of(&parts.first().ok_or(FileError::OtherRecords)?.0)?.schema();
    let mut writer = ArrowWriter::try_new(Vec::new(), schema.clone(), Some(writer_properties()?))?;
    for (part, offsets) in parts {
        for rows in rows_of(part)? {
            let rows = rows?;
            if rows.schema().fields() != schema.fields() {
                return Err(FileError::OtherRecords);
            }
            let is_within: BooleanArray =
                offsets_in(&rows)?.iter().map(|offset| Some(offsets.contains(offset))).collect();
            writer.write(&filter_record_batch(&rows, &is_within)?)?;
        }
    }
    Ok(sealed(writer.into_inner()?).into())
}

pub(crate) fn rows_of(file: &Bytes) -> Result<ParquetRecordBatchReader, FileError> {
    Ok(ParquetRecordBatchReaderBuilder::try_new(file.clone())?.with_batch_size(ROWS_PER_BATCH).build()?)
}

fn require_same_rows(parts: &[Bytes], merged: &Bytes) -> Result<(), FileError> {
    let mut merged = rows_of(merged)?;
    // The two sides are read in batches that end at different rows.
    let mut found = RecordBatch::new_empty(merged.schema());
    let rest = |rows: &RecordBatch, taken: usize| rows.slice(taken, rows.num_rows() - taken);
    for part in parts {
        for expected in rows_of(part)? {
            let mut expected = expected?;
            while expected.num_rows() > 0 {
                if found.num_rows() == 0 {
                    found = merged.next().ok_or(FileError::MergeDiffers)??;
                }
                let shared = expected.num_rows().min(found.num_rows());
                if expected.slice(0, shared) != found.slice(0, shared) {
                    return Err(FileError::MergeDiffers);
                }
                (expected, found) = (rest(&expected, shared), rest(&found, shared));
            }
        }
    }
    if found.num_rows() == 0 && merged.next().is_none() { Ok(()) } else { Err(FileError::MergeDiffers) }
}

#[cfg(test)]
mod tests {
    use clicktally_proto::click::encode::encode_record;
    use clicktally_proto::click::record::Click;
    use clicktally_proto::identity::shard_key::{Partitioner, ShardId};

    use super::*;
    use crate::{RawRecord, encode, encode_verdicts, inspect};

    /// Every seventh record is no click.
    fn file(offsets: Range<u64>) -> Bytes {
        let record = |offset: u64| {
            let click =
                Click { click_id: (offset + 1) << 20, campaign_id: 1, ad_id: 2, event_time_ms: 9, ..Click::default() };
            let value = if offset.is_multiple_of(7) { vec![0xff] } else { encode_record(&[click]) };
            RawRecord { offset, arrival_ms: 9, value }
        };
        let records: Vec<RawRecord> = offsets.map(record).collect();
        encode(ShardId(0), &records, Partitioner::new(1)).unwrap().content.into()
    }

    #[test]
    fn a_merged_file_has_the_rows_of_one_that_was_written_at_once() {
        let merged = merge(&[file(0..10), file(10..10), file(10..20_000), file(20_000..20_001)]).unwrap();
        let [MergedFile { parts, content }] = &merged[..] else { panic!("{} files", merged.len()) };
        assert_eq!(*parts, 0..4);
        assert_eq!(inspect(content).unwrap().rows, 20_001);
        require_same_rows(&[file(0..20_001)], content).unwrap();
    }

    #[test]
    fn a_file_that_is_cut_from_others_has_the_rows_and_facts_of_the_first_one() {
        let made = cut(&[(file(0..10), 5..9), (file(8..30), 9..20)]).unwrap();
        require_same_rows(&[file(5..20)], &made).unwrap();
        let facts = inspect(&made).unwrap();
        assert_eq!((facts.rows, facts.malformed_rows, facts.event_times_ms), (15, 2, Some((9, 9))));
        assert!(facts.is_within(&(5..20)) && !facts.is_within(&(6..20)) && !facts.is_within(&(5..19)));
    }

    #[test]
    fn files_with_other_columns_stay_apart() {
        let other = Bytes::from(encode_verdicts(0, &[]).unwrap().content);
        let merged = merge(&[file(0..1), other.clone(), file(1..2), file(2..3), other.clone(), other]).unwrap();
        assert_eq!(merged.into_iter().map(|file| file.parts).collect::<Vec<_>>(), [2..4, 4..6]);
    }

    #[test]
    fn a_row_that_is_missing_added_or_changed_is_noticed() {
        for wrong in [file(0..9), file(0..11), file(1..11)] {
            assert!(matches!(require_same_rows(&[file(0..4), file(4..10)], &wrong), Err(FileError::MergeDiffers)));
        }
    }
}
