//! The records of the topic `conversions` as an archive file: a row for each, in order.
//!
//! This is a published format, so columns are only ever added. A record that is not a conversion has a row without its
//! bytes, which may be personal.

use std::sync::{Arc, LazyLock};

use arrow_array::{
    Array, ArrayRef, BooleanArray, Int64Array, RecordBatch, StringArray, UInt16Array, UInt32Array, UInt64Array,
};
use arrow_schema::{DataType, Field, Schema, SchemaRef};
use bytes::Bytes;
use clicktally_attribution::conversion::Conversion;
use clicktally_privacy::Subjects;
use clicktally_proto::event_time::DAY_MS;
use clicktally_proto::money::{Currency, Money};
use parquet::arrow::ArrowWriter;

use crate::encode::{EncodedFile, ROWS_PER_BATCH, writer_properties};
use crate::file_error::FileError;
use crate::merge::rows_of;
use crate::raw_record::RawRecord;
use crate::rows::{Logged, Rows};
use crate::seal::sealed;

static SCHEMA: LazyLock<SchemaRef> = LazyLock::new(|| {
    let conversion = |name: &str, kind: DataType| Field::new(name, kind, true);
    Arc::new(Schema::new(vec![
        Field::new("partition", DataType::UInt16, false),
        Field::new("log_offset", DataType::UInt64, false),
        // Always 0: a record has one conversion.
        Field::new("position", DataType::UInt32, false),
        Field::new("arrival_ms", DataType::UInt64, false),
        // All null where the record is not a conversion.
        conversion("advertiser_id", DataType::UInt64),
        conversion("advertiser_text", DataType::Utf8),
        conversion("event_id", DataType::Utf8),
        conversion("event_time_ms", DataType::UInt64),
        // Erasure and expiry find this column by its name.
        conversion("user_id", DataType::Utf8),
        conversion("click_id", DataType::UInt64),
        conversion("value_micros", DataType::Int64),
        conversion("currency", DataType::Utf8),
        conversion("retracted", DataType::Boolean),
        // Files of earlier releases lack the following columns.
        conversion("goal", DataType::Utf8),
        conversion("consent_refused", DataType::Boolean),
    ]))
});

/// The columns of a file of conversions.
pub fn conversion_schema() -> SchemaRef {
    SCHEMA.clone()
}

/// Encodes conversions as a file, without the user ids in `refused`. The same input gives the same bytes.
///
/// # Errors
/// `Parquet`; `Columns`.
pub fn encode_conversions(partition: u16, records: &[RawRecord], refused: &Subjects) -> Result<EncodedFile, FileError> {
    let mut writer = ArrowWriter::try_new(Vec::new(), conversion_schema(), Some(writer_properties()?))?;
    let mut file = EncodedFile::default();
    for records in records.chunks(ROWS_PER_BATCH) {
        let mut read: Vec<Option<Conversion>> = records.iter().map(|record| Conversion::read(&record.value)).collect();
        for conversion in &mut read {
            file.rows += 1;
            let Some(Conversion { event_time_ms: time, user_id, .. }) = conversion else {
                file.malformed_rows += 1;
                continue;
            };
            if refused.has_user(user_id.as_str()) {
                user_id.clear();
            }
            let (earliest, latest) = file.event_times_ms.unwrap_or((*time, *time));
            file.event_times_ms = Some((earliest.min(*time), latest.max(*time)));
            file.days.insert(*time - *time % DAY_MS);
        }
        writer.write(&batch(partition, records, &read)?)?;
    }
    file.content = sealed(writer.into_inner()?);
    Ok(file)
}

/// The rows that a file of these records would have.
///
/// # Errors
/// `Columns`.
pub fn conversion_batch(partition: u16, records: &[RawRecord]) -> Result<RecordBatch, FileError> {
    batch(partition, records, &records.iter().map(|record| Conversion::read(&record.value)).collect::<Vec<_>>())
}

fn batch(partition: u16, records: &[RawRecord], read: &[Option<Conversion>]) -> Result<RecordBatch, FileError> {
    let all = || read.iter().map(Option::as_ref);
    let numbers = |value: fn(&Conversion) -> Option<u64>| -> ArrayRef {
        Arc::new(all().map(|read| read.and_then(value)).collect::<UInt64Array>())
    };
    let texts = |value: fn(&Conversion) -> Option<&str>| -> ArrayRef {
        Arc::new(all().map(|read| read.and_then(value)).collect::<StringArray>())
    };
    let columns: Vec<ArrayRef> = vec![
        Arc::new(UInt16Array::from_value(partition, records.len())),
        Arc::new(UInt64Array::from_iter_values(records.iter().map(|record| record.offset))),
        Arc::new(UInt32Array::from_value(0, records.len())),
        Arc::new(UInt64Array::from_iter_values(records.iter().map(|record| record.arrival_ms))),
        numbers(|read| Some(read.advertiser_id)),
        texts(|read| Some(read.advertiser_text.as_str())),
        texts(|read| Some(read.event_id.as_str())),
        numbers(|read| Some(read.event_time_ms)),
        texts(|read| Some(read.user_id.as_str())),
        numbers(|read| read.click_id),
        Arc::new(all().map(|read| Some(read?.value?.amount_micros)).collect::<Int64Array>()),
        texts(|read| read.value.as_ref().map(|value| value.currency.as_str())),
        Arc::new(all().map(|read| Some(read?.retracted)).collect::<BooleanArray>()),
        texts(|read| Some(read.goal.as_str())),
        Arc::new(all().map(|read| Some(read?.consent_refused)).collect::<BooleanArray>()),
    ];
    Ok(RecordBatch::try_new(conversion_schema(), columns)?)
}

fn column<'a, T: 'static>(rows: &'a RecordBatch, name: &'static str) -> Result<&'a T, FileError> {
    rows.column_by_name(name).and_then(|column| column.as_any().downcast_ref()).ok_or(FileError::Mistyped(name))
}

/// Calls `see` for every conversion and retraction in a file, in log order, including duplicates.
///
/// # Errors
/// `Parquet`; `Columns`; `Mistyped`; any error of `see`.
pub fn each_conversion<E: From<FileError>>(
    content: &Bytes,
    mut see: impl FnMut(Conversion) -> Result<(), E>,
) -> Result<(), E> {
    for rows in rows_of(content)? {
        conversions_in(&rows.map_err(FileError::from)?)?.into_iter().flatten().try_for_each(&mut see)?;
    }
    Ok(())
}

impl Rows {
    /// Every conversion and retraction, including duplicates.
    pub fn conversions(&self) -> Result<impl Iterator<Item = Logged<Conversion>>, FileError> {
        let conversions = conversions_in(&self.batch)?;
        self.logged(move |row| conversions[row].clone())
    }
}

/// Decodes one conversion for each row. `None` stands for a malformed record.
fn conversions_in(rows: &RecordBatch) -> Result<Vec<Option<Conversion>>, FileError> {
    let (numbers, texts) = (|name| column::<UInt64Array>(rows, name), |name| column::<StringArray>(rows, name));
    let (advertisers, times, clicks) = (numbers("advertiser_id")?, numbers("event_time_ms")?, numbers("click_id")?);
    let (names, events, users) = (texts("advertiser_text")?, texts("event_id")?, texts("user_id")?);
    let (values, currencies) = (column::<Int64Array>(rows, "value_micros")?, texts("currency")?);
    let retracted = column::<BooleanArray>(rows, "retracted")?;
    let goals = rows.column_by_name("goal").map(|_| texts("goal")).transpose()?;
    let refusals = column::<BooleanArray>(rows, "consent_refused").ok();
    let conversion = |row: usize| -> Result<Conversion, FileError> {
        let currency = currencies.is_valid(row).then(|| Currency::try_from(currencies.value(row).to_owned()));
        let currency = currency.transpose().map_err(|_| FileError::Mistyped("currency"))?;
        Ok(Conversion {
            advertiser_id: advertisers.value(row),
            advertiser_text: names.value(row).to_owned(),
            event_id: events.value(row).to_owned(),
            event_time_ms: times.value(row),
            user_id: if users.is_valid(row) { users.value(row).to_owned() } else { String::new() },
            click_id: clicks.is_valid(row).then(|| clicks.value(row)),
            value: currency.map(|currency| Money { amount_micros: values.value(row), currency }),
            retracted: retracted.value(row),
            goal: goals.map_or("", |goals| goals.value(row)).to_owned(),
            consent_refused: refusals.is_some_and(|refusals| refusals.is_valid(row) && refusals.value(row)),
        })
    };
    (0..rows.num_rows()).map(|row| times.is_valid(row).then(|| conversion(row)).transpose()).collect()
}
