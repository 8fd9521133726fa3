//! Writes the records of one partition of `verdicts` as an archive file: a row for each, in order. A record that is not
//! a verdict has a row with its bytes and a reason. The copy of a nightly verdict has no row, because its review has
//! written it into a file of the same format.
//!
//! This is a published format, so columns are only ever added.

use std::sync::{Arc, LazyLock};

use arrow_array::{ArrayRef, BinaryArray, Int64Array, RecordBatch, StringArray, UInt16Array, UInt32Array, UInt64Array};
use arrow_schema::{DataType, Field, Schema, SchemaRef};
use clicktally_proto::event_time::{DAY_MS, UnixMillis};
use clicktally_proto::verdict::{MalformedVerdict, Verdict, VerdictTier};
use parquet::arrow::ArrowWriter;

use crate::encode::{EncodedFile, ROWS_PER_BATCH, writer_properties};
use crate::file_error::FileError;
use crate::raw_record::RawRecord;
use crate::seal::sealed;

static SCHEMA: LazyLock<SchemaRef> = LazyLock::new(|| {
    let verdict = |name: &str, kind: DataType| Field::new(name, kind, true);
    Arc::new(Schema::new(vec![
        Field::new("partition", DataType::UInt16, false),
        Field::new("log_offset", DataType::UInt64, false),
        // Always 0: a record has one verdict.
        Field::new("position", DataType::UInt32, false),
        Field::new("arrival_ms", DataType::UInt64, false),
        verdict("click_id", DataType::UInt64),
        verdict("event_time_ms", DataType::UInt64),
        // valid, givt or sivt. suspected_givt and suspected_sivt are observed marks, which change no bill.
        verdict("traffic", DataType::Utf8),
        // scoring, nightly or review.
        verdict("tier", DataType::Utf8),
        verdict("decided_at_ms", DataType::UInt64),
        verdict("reason", DataType::Utf8),
        verdict("judge", DataType::Utf8),
        // The reason and the raw bytes of a record that is not a verdict. The verdict's columns are then null.
        verdict("malformed", DataType::Utf8),
        verdict("raw", DataType::Binary),
        // Null if the verdict does not name them, and absent in older files. The prefix keeps the names in a join with
        // clicks unambiguous.
        verdict("click_campaign_id", DataType::UInt64),
        verdict("click_shard", DataType::UInt32),
        verdict("click_offset", DataType::UInt64),
        // Always null. Earlier releases filled it, and queries may name it.
        verdict("charged_micros", DataType::Int64),
    ]))
});

struct Row<'a> {
    offset: u64,
    arrival_ms: UnixMillis,
    read: Result<Verdict, MalformedVerdict>,
    raw: &'a [u8],
}

fn rows_of(records: &[RawRecord]) -> impl Iterator<Item = Row<'_>> {
    let rows = records.iter().map(|RawRecord { offset, arrival_ms, value }| Row {
        offset: *offset,
        arrival_ms: *arrival_ms,
        read: Verdict::read(value),
        raw: value,
    });
    rows.filter(|row| !row.read.as_ref().is_ok_and(|verdict| verdict.is_copy))
}

/// The columns of a file of verdicts.
pub fn verdict_schema() -> SchemaRef {
    SCHEMA.clone()
}

/// Encodes verdicts as a file. The same records give the same bytes. This is slow, so call it on a blocking thread.
///
/// # Errors
/// `Parquet`; `Columns`.
pub fn encode_verdicts(partition: u16, records: &[RawRecord]) -> Result<EncodedFile, FileError> {
    encode_rows(partition, &mut rows_of(records))
}

/// The verdicts of a review as a file of partition 0.
///
/// # Errors
/// `Parquet`; `Columns`.
pub fn encode_nightly_verdicts(
    first_offset: u64,
    arrival_ms: UnixMillis,
    verdicts: &mut dyn Iterator<Item = Verdict>,
) -> Result<EncodedFile, FileError> {
    let row = |(offset, verdict)| Row { offset, arrival_ms, read: Ok(verdict), raw: &[] };
    encode_rows(0, &mut (first_offset..).zip(verdicts).map(row))
}

fn encode_rows(partition: u16, rows: &mut dyn Iterator<Item = Row<'_>>) -> Result<EncodedFile, FileError> {
    let mut writer = ArrowWriter::try_new(Vec::new(), verdict_schema(), Some(writer_properties()?))?;
    let mut file = EncodedFile::default();
    let mut unwritten = rows.peekable();
    while unwritten.peek().is_some() {
        let rows = Vec::from_iter(unwritten.by_ref().take(ROWS_PER_BATCH));
        for row in &rows {
            file.rows += 1;
            match &row.read {
                Ok(verdict) => {
                    let time = verdict.event_time_ms;
                    let (earliest, latest) = file.event_times_ms.unwrap_or((time, time));
                    file.event_times_ms = Some((earliest.min(time), latest.max(time)));
                    file.days.insert(time - time % DAY_MS);
                    if let Some(day) = file.late.count(time, row.arrival_ms) {
                        day.has_decision |= verdict.tier() != VerdictTier::Scoring;
                    }
                }
                Err(_) => file.malformed_rows += 1,
            }
        }
        writer.write(&batch(partition, &rows)?)?;
    }
    file.content = sealed(writer.into_inner()?);
    Ok(file)
}

/// The rows that a file of these records would have.
///
/// # Errors
/// `Columns`.
pub fn verdict_batch(partition: u16, records: &[RawRecord]) -> Result<RecordBatch, FileError> {
    batch(partition, &Vec::from_iter(rows_of(records)))
}

fn batch(partition: u16, rows: &[Row<'_>]) -> Result<RecordBatch, FileError> {
    let verdicts = || rows.iter().map(|row| row.read.as_ref().ok());
    let numbers = |value: fn(&Verdict) -> u64| -> ArrayRef {
        Arc::new(verdicts().map(|verdict| verdict.map(value)).collect::<UInt64Array>())
    };
    let texts = |value: fn(&Verdict) -> &str| -> ArrayRef {
        Arc::new(verdicts().map(|verdict| verdict.map(value)).collect::<StringArray>())
    };
    let reasons = rows.iter().map(|row| row.read.as_ref().err().map(MalformedVerdict::to_string));
    let raw = rows.iter().map(|row| row.read.is_err().then_some(row.raw));
    let columns: Vec<ArrayRef> = vec![
        Arc::new(UInt16Array::from_value(partition, rows.len())),
        Arc::new(UInt64Array::from_iter_values(rows.iter().map(|row| row.offset))),
        Arc::new(UInt32Array::from_value(0, rows.len())),
        Arc::new(UInt64Array::from_iter_values(rows.iter().map(|row| row.arrival_ms))),
        numbers(|verdict| verdict.click_id),
        numbers(|verdict| verdict.event_time_ms),
        texts(|verdict| verdict.traffic().as_str()),
        texts(|verdict| verdict.tier().as_str()),
        numbers(|verdict| verdict.decided_at_ms),
        texts(|verdict| &verdict.reason),
        texts(|verdict| &verdict.judge),
        Arc::new(reasons.collect::<StringArray>()),
        Arc::new(raw.collect::<BinaryArray>()),
        Arc::new(verdicts().map(|verdict| Some(verdict?.campaign_id).filter(|id| *id != 0)).collect::<UInt64Array>()),
        Arc::new(verdicts().map(|verdict| verdict?.shard).collect::<UInt32Array>()),
        Arc::new(verdicts().map(|verdict| verdict?.offset).collect::<UInt64Array>()),
        Arc::new(Int64Array::new_null(rows.len())),
    ];
    Ok(RecordBatch::try_new(verdict_schema(), columns)?)
}
