//! Writes the records of one partition of `verdicts` as an archive file: a row for each, in order. A record that is no
//! verdict has a row with its bytes and a reason.
//!
//! A published format, which only grows.

use std::sync::{Arc, LazyLock};

use arrow::array::{ArrayRef, BinaryArray, StringArray, UInt16Array, UInt32Array, UInt64Array};
use arrow::datatypes::{DataType, Field, Schema, SchemaRef};
use arrow::record_batch::RecordBatch;
use clicktally_proto::event_time::DAY_MS;
use clicktally_proto::verdict::{MalformedVerdict, Verdict, VerdictTier};
use parquet::arrow::ArrowWriter;

use crate::encode::{EncodedFile, ROWS_PER_BATCH, writer_properties};
use crate::file_error::FileError;
use crate::raw_record::RawRecord;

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
        // Set, with the record's bytes, where it is no verdict; the columns of a verdict are null then.
        verdict("malformed", DataType::Utf8),
        verdict("raw", DataType::Binary),
        // Null if the verdict does not name them, and absent in older files. The prefix keeps the names in a join with
        // clicks unambiguous.
        verdict("click_campaign_id", DataType::UInt64),
        verdict("click_shard", DataType::UInt32),
        verdict("click_offset", DataType::UInt64),
    ]))
});

type ReadVerdict = Result<Verdict, MalformedVerdict>;

/// The columns of a file of verdicts.
pub fn verdict_schema() -> SchemaRef {
    SCHEMA.clone()
}

/// Gives the same bytes for the same records. This takes long, so call it off the threads that serve.
///
/// # Errors
/// `Parquet`; `Columns`.
pub fn encode_verdicts(partition: u16, records: &[RawRecord]) -> Result<EncodedFile, FileError> {
    let mut writer = ArrowWriter::try_new(Vec::new(), verdict_schema(), Some(writer_properties()?))?;
    let mut file = EncodedFile::default();
    for records in records.chunks(ROWS_PER_BATCH) {
        let read: Vec<ReadVerdict> = records.iter().map(|record| Verdict::read(&record.value)).collect();
        for (record, verdict) in records.iter().zip(&read) {
            file.rows += 1;
            match verdict {
                Ok(verdict) => {
                    let time = verdict.event_time_ms;
                    let (earliest, latest) = file.event_times_ms.unwrap_or((time, time));
                    file.event_times_ms = Some((earliest.min(time), latest.max(time)));
                    file.days.insert(time - time % DAY_MS);
                    if let Some(day) = file.late.count(time, record.arrival_ms) {
                        day.has_decision |= verdict.tier() != VerdictTier::Scoring;
                    }
                }
                Err(_) => file.malformed_rows += 1,
            }
        }
        writer.write(&batch(partition, records, &read)?)?;
    }
    file.content = writer.into_inner()?;
    Ok(file)
}

/// The rows that a file of these records would have.
///
/// # Errors
/// `Columns`.
pub fn verdict_batch(partition: u16, records: &[RawRecord]) -> Result<RecordBatch, FileError> {
    batch(partition, records, &records.iter().map(|record| Verdict::read(&record.value)).collect::<Vec<_>>())
}

fn batch(partition: u16, records: &[RawRecord], read: &[ReadVerdict]) -> Result<RecordBatch, FileError> {
    let verdicts = || read.iter().map(|read| read.as_ref().ok());
    let numbers = |value: fn(&Verdict) -> u64| -> ArrayRef {
        Arc::new(verdicts().map(|verdict| verdict.map(value)).collect::<UInt64Array>())
    };
    let texts = |value: fn(&Verdict) -> &str| -> ArrayRef {
        Arc::new(verdicts().map(|verdict| verdict.map(value)).collect::<StringArray>())
    };
    let reasons = read.iter().map(|read| read.as_ref().err().map(MalformedVerdict::to_string));
    let raw = records.iter().zip(read).map(|(record, read)| read.is_err().then_some(record.value.as_slice()));
    let columns: Vec<ArrayRef> = vec![
        Arc::new(UInt16Array::from_value(partition, records.len())),
        Arc::new(UInt64Array::from_iter_values(records.iter().map(|record| record.offset))),
        Arc::new(UInt32Array::from_value(0, records.len())),
        Arc::new(UInt64Array::from_iter_values(records.iter().map(|record| record.arrival_ms))),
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
    ];
    Ok(RecordBatch::try_new(verdict_schema(), columns)?)
}
