//! Writes the records of one shard as an archive file.

use std::collections::BTreeSet;
use std::sync::Arc;

use arrow_array::builder::{BinaryBuilder, Int64Builder, StringBuilder, UInt16Builder, UInt32Builder, UInt64Builder};
use arrow_array::{ArrayRef, RecordBatch};
use clicktally_privacy::consent::Collection;
use clicktally_proto::click::borrowed::BorrowedClick;
use clicktally_proto::click::view::each_click;
use clicktally_proto::event_time::{DAY_MS, UnixMillis};
use clicktally_proto::identity::ids::ClickId;
use clicktally_proto::identity::shard_key::{Partitioner, ShardId};
use parquet::arrow::ArrowWriter;
use parquet::basic::{Compression, Encoding, ZstdLevel};
use parquet::file::properties::{EnabledStatistics, WriterProperties};
use parquet::schema::types::ColumnPath;

use crate::file_error::FileError;
use crate::late_days::LateDays;
use crate::raw_record::RawRecord;
use crate::schema::schema;
use crate::seal::sealed;

/// The rows that are encoded at once, and the rows in a row group. They bound the memory needed beyond the records
/// themselves, here and in readers.
pub(crate) const ROWS_PER_BATCH: usize = 16_384;
const ROWS_PER_GROUP: usize = 131_072;

/// A file's bytes and what the manifest says of them.
#[derive(Debug, Default)]
pub struct EncodedFile {
    pub content: Vec<u8>,
    pub rows: u64,
    pub malformed_rows: u64,
    /// `(earliest, latest)`; `None` without clicks.
    pub event_times_ms: Option<(u64, u64)>,
    /// Starts of the days, in UTC, that have a click.
    pub days: BTreeSet<UnixMillis>,
    pub late: LateDays,
}

/// Encodes the records of `shard`'s partition as a file. The same records give the same bytes. This is slow, so call it
/// on a blocking thread.
///
/// # Errors
/// `Parquet`; `Columns`.
pub fn encode(shard: ShardId, records: &[RawRecord], partitioner: Partitioner) -> Result<EncodedFile, FileError> {
    encode_collected(shard, records, partitioner, &Collection::default())
}

/// Like [`encode`], but applies the cluster's opt-outs and address truncation. They are applied here too, because other
/// producers can write to Kafka without passing through capture.
///
/// # Errors
/// `Parquet`; `Columns`.
pub fn encode_collected(
    shard: ShardId,
    records: &[RawRecord],
    partitioner: Partitioner,
    collection: &Collection,
) -> Result<EncodedFile, FileError> {
    let mut writer = ArrowWriter::try_new(Vec::new(), schema(), Some(writer_properties()?))?;
    let mut columns = Columns::new(shard, partitioner);
    for record in records {
        columns.push_record(record, collection);
        if columns.pending_rows >= ROWS_PER_BATCH {
            writer.write(&columns.take_batch()?)?;
        }
    }
    writer.write(&columns.take_batch()?)?;
    assert!(
        columns.event_times_ms.is_none_or(|(_, latest)| columns.days.last() == Some(&(latest - latest % DAY_MS))),
        "a run finds its files by their days, so these reach to the latest click"
    );
    assert!(columns.malformed_rows <= columns.rows, "malformed rows are some of the file's rows");
    assert_eq!(
        columns.event_times_ms.is_none(),
        columns.malformed_rows == columns.rows,
        "only clicks have event times"
    );
    Ok(EncodedFile {
        content: sealed(writer.into_inner()?),
        rows: columns.rows,
        malformed_rows: columns.malformed_rows,
        event_times_ms: columns.event_times_ms,
        days: columns.days,
        late: columns.late,
    })
}

/// The rows that a file of these records would have.
///
/// # Errors
/// `Columns`.
pub fn click_batch(shard: ShardId, records: &[RawRecord], partitioner: Partitioner) -> Result<RecordBatch, FileError> {
    let (mut columns, collection) = (Columns::new(shard, partitioner), Collection::default());
    records.iter().for_each(|record| columns.push_record(record, &collection));
    columns.take_batch()
}

/// Columns of clicks and of verdicts whose values do not repeat. A dictionary would only be tried and thrown away;
/// near-sorted integers pack as deltas.
const DISTINCT_INTEGERS: [&str; 6] =
    ["log_offset", "arrival_ms", "click_id", "event_time_ms", "ingest_time_ms", "decided_at_ms"];
/// Texts that hardly repeat within a file.
const DISTINCT_TEXTS: [&str; 3] = ["event_id", "user_id", "ip_address"];
/// Text columns that are written without statistics. Every page spans their whole range, so a minimum and a maximum
/// would let no query skip a page.
const UNORDERED_TEXTS: [&str; 9] =
    ["user_id", "ip_address", "user_agent", "device_type", "country", "region", "ad_format", "ad_text", "attributes"];

pub(crate) fn writer_properties() -> Result<WriterProperties, FileError> {
    let zstd = Compression::ZSTD(ZstdLevel::try_new(3)?);
    let mut properties =
        WriterProperties::builder().set_compression(zstd).set_max_row_group_row_count(Some(ROWS_PER_GROUP));
    for column in DISTINCT_INTEGERS {
        properties = properties
            .set_column_dictionary_enabled(ColumnPath::from(column), false)
            .set_column_encoding(ColumnPath::from(column), Encoding::DELTA_BINARY_PACKED);
    }
    for column in DISTINCT_TEXTS {
        properties = properties.set_column_dictionary_enabled(column.into(), false);
    }
    for column in UNORDERED_TEXTS {
        properties = properties.set_column_statistics_enabled(column.into(), EnabledStatistics::None);
    }
    Ok(properties.build())
}

struct Columns {
    home: ShardId,
    partitioner: Partitioner,
    pending_rows: usize,
    rows: u64,
    malformed_rows: u64,
    event_times_ms: Option<(u64, u64)>,
    days: BTreeSet<UnixMillis>,
    late: LateDays,

    shard: UInt16Builder,
    log_offset: UInt64Builder,
    position: UInt32Builder,
    arrival_ms: UInt64Builder,
    home_shard: UInt16Builder,
    click_id: UInt64Builder,
    campaign_id: UInt64Builder,
    ad_id: UInt64Builder,
    event_time_ms: UInt64Builder,
    ingest_time_ms: UInt64Builder,
    /// `event_id` … `ad_format`, in schema order.
    texts: [StringBuilder; 9],
    cost_per_click_micros: Int64Builder,
    impression_token: BinaryBuilder,
    evidence: UInt32Builder,
    malformed: StringBuilder,
    raw: BinaryBuilder,
    /// `ad_text`, `campaign_text`, `attributes`.
    later_texts: [StringBuilder; 3],
}

impl Columns {
    fn new(home: ShardId, partitioner: Partitioner) -> Columns {
        Columns {
            home,
            partitioner,
            pending_rows: 0,
            rows: 0,
            malformed_rows: 0,
            event_times_ms: None,
            days: BTreeSet::new(),
            late: LateDays::default(),
            shard: UInt16Builder::new(),
            log_offset: UInt64Builder::new(),
            position: UInt32Builder::new(),
            arrival_ms: UInt64Builder::new(),
            home_shard: UInt16Builder::new(),
            click_id: UInt64Builder::new(),
            campaign_id: UInt64Builder::new(),
            ad_id: UInt64Builder::new(),
            event_time_ms: UInt64Builder::new(),
            ingest_time_ms: UInt64Builder::new(),
            texts: std::array::from_fn(|_| StringBuilder::new()),
            cost_per_click_micros: Int64Builder::new(),
            impression_token: BinaryBuilder::new(),
            evidence: UInt32Builder::new(),
            malformed: StringBuilder::new(),
            raw: BinaryBuilder::new(),
            later_texts: std::array::from_fn(|_| StringBuilder::new()),
        }
    }

    fn push_record(&mut self, record: &RawRecord, collection: &Collection) {
        let mut position = 0;
        let decoded = each_click(&record.value, |click| {
            self.push_place(record, position);
            position += 1;
            if let Some(day) = self.late.count(click.event_time_ms, record.arrival_ms) {
                day.campaigns.insert(click.campaign.resolve().0);
            }
            match collection.applied_to(click) {
                Some(changed) => {
                    let is_refused = collection.refused.covers(click.source, click.user_id, click.ip_address);
                    let erased = [click.user_id, click.ip_address].map(|sent| is_refused && !sent.is_empty());
                    self.push_click(&BorrowedClick::of(&changed), erased);
                }
                None => self.push_click(click, [false; 2]),
            }
        });
        if let Err(reason) = decoded {
            self.push_place(record, 0);
            let raw: &[u8] = if collection.withholds(&record.value) { &[] } else { &record.value };
            self.push_malformed(&reason.to_string(), raw);
        }
    }

    fn push_place(&mut self, record: &RawRecord, position: u32) {
        self.pending_rows += 1;
        self.rows += 1;
        self.shard.append_value(self.home.0);
        self.log_offset.append_value(record.offset);
        self.position.append_value(position);
        self.arrival_ms.append_value(record.arrival_ms);
    }

    /// An erased user id or address is null, as after a rewrite.
    fn push_click(&mut self, click: &BorrowedClick<'_>, [is_user_erased, is_address_erased]: [bool; 2]) {
        let ((campaign_id, campaign_text), (ad_id, ad_text)) = (click.campaign.resolve(), click.ad.resolve());
        let time = click.event_time_ms;
        let (earliest, latest) = self.event_times_ms.unwrap_or((time, time));
        self.event_times_ms = Some((earliest.min(time), latest.max(time)));
        self.days.insert(time - time % DAY_MS);

        self.home_shard.append_value(self.partitioner.shard(campaign_id, ClickId(click.click_id)).0);
        self.click_id.append_value(click.click_id);
        self.campaign_id.append_value(campaign_id);
        self.ad_id.append_value(ad_id);
        self.event_time_ms.append_value(time);
        self.ingest_time_ms.append_value(click.ingest_time_ms);
        let texts = [
            Some(click.event_id),
            Some(click.source),
            (!is_user_erased).then_some(click.user_id),
            (!is_address_erased).then_some(click.ip_address),
            Some(click.user_agent),
            Some(click.device_type),
            Some(click.country),
            Some(click.region),
            Some(click.ad_format),
        ];
        for (column, text) in self.texts.iter_mut().zip(texts) {
            column.append_option(text);
        }
        self.cost_per_click_micros.append_value(click.cost_per_click_micros);
        self.impression_token.append_value(click.impression_token);
        self.evidence.append_value(click.evidence);
        self.malformed.append_null();
        self.raw.append_null();
        let later = [ad_text, campaign_text, click.attributes];
        for (column, text) in self.later_texts.iter_mut().zip(later) {
            column.append_value(text);
        }
    }

    fn push_malformed(&mut self, reason: &str, raw: &[u8]) {
        self.malformed_rows += 1;
        self.home_shard.append_null();
        for column in [
            &mut self.click_id,
            &mut self.campaign_id,
            &mut self.ad_id,
            &mut self.event_time_ms,
            &mut self.ingest_time_ms,
        ] {
            column.append_null();
        }
        for column in self.texts.iter_mut().chain(&mut self.later_texts) {
            column.append_null();
        }
        self.cost_per_click_micros.append_null();
        self.impression_token.append_null();
        self.evidence.append_null();
        self.malformed.append_value(reason);
        self.raw.append_value(raw);
    }

    fn take_batch(&mut self) -> Result<RecordBatch, FileError> {
        self.pending_rows = 0;
        let mut arrays: Vec<ArrayRef> = vec![
            Arc::new(self.shard.finish()),
            Arc::new(self.log_offset.finish()),
            Arc::new(self.position.finish()),
            Arc::new(self.arrival_ms.finish()),
            Arc::new(self.home_shard.finish()),
            Arc::new(self.click_id.finish()),
            Arc::new(self.campaign_id.finish()),
            Arc::new(self.ad_id.finish()),
            Arc::new(self.event_time_ms.finish()),
            Arc::new(self.ingest_time_ms.finish()),
        ];
        for column in &mut self.texts {
            arrays.push(Arc::new(column.finish()));
        }
        arrays.push(Arc::new(self.cost_per_click_micros.finish()));
        arrays.push(Arc::new(self.impression_token.finish()));
        arrays.push(Arc::new(self.evidence.finish()));
        arrays.push(Arc::new(self.malformed.finish()));
        arrays.push(Arc::new(self.raw.finish()));
        for column in &mut self.later_texts {
            arrays.push(Arc::new(column.finish()));
        }
        Ok(RecordBatch::try_new(schema(), arrays)?)
    }
}

#[cfg(test)]
mod tests {
    use clicktally_proto::click::encode::encode_record;
    use clicktally_proto::click::record::Click;
    use parquet::arrow::arrow_reader::ParquetRecordBatchReaderBuilder;

    use super::*;

    fn click(n: u64) -> Click {
        Click { click_id: n, campaign_id: 1, ad_id: 2, event_time_ms: 1_700_000_000_000 + n, ..Click::default() }
    }

    fn file_of(values: Vec<Vec<u8>>) -> EncodedFile {
        let record = |(offset, value)| RawRecord { offset, arrival_ms: 1_700_000_000_000, value };
        let records: Vec<RawRecord> = (5_u64..).zip(values).map(record).collect();
        encode(ShardId(3), &records, Partitioner::new(1)).unwrap()
    }

    #[test]
    fn every_click_of_a_packed_record_and_every_malformed_record_is_a_row() {
        let file = file_of(vec![encode_record(&[click(1), click(2)]), b"\xff".to_vec(), encode_record(&[click(3)])]);
        assert_eq!((file.rows, file.malformed_rows), (4, 1));
        assert_eq!(file.event_times_ms, Some((1_700_000_000_001, 1_700_000_000_003)));
        assert_eq!(file.days.len(), 1);
        let reader = ParquetRecordBatchReaderBuilder::try_new(parquet_bytes(file.content)).unwrap().build().unwrap();
        let batches: Vec<RecordBatch> = reader.map(Result::unwrap).collect();
        assert_eq!(batches.iter().map(RecordBatch::num_rows).sum::<usize>(), 4);
        let ids: Vec<Option<u64>> = batches[0]
            .column_by_name("click_id")
            .and_then(|column| column.as_any().downcast_ref::<arrow_array::UInt64Array>())
            .unwrap()
            .iter()
            .collect();
        assert_eq!(ids, [Some(1), Some(2), None, Some(3)]);
    }

    #[test]
    fn a_record_without_consent_gives_the_file_of_one_without_personal_fields() {
        let json = r#"{"click_id":1,"campaign_id":1,"ad_id":2,"event_time_ms":1700000000001,"consent":false,
            "user_id":"ann","ip":"192.0.2.1","user_agent":"Googlebot/2.1","email":"ann@example.com"}"#;
        let stripped = encode_record(&[Click { evidence: 1, ..click(1) }]);
        assert!(file_of(vec![json.into()]).content == file_of(vec![stripped]).content);
        let malformed = |user: &str| file_of(vec![format!(r#"{{"consent":false,"user_id":"{user}"}}"#).into()]).content;
        assert!(malformed("ann") == malformed("bob"));
    }

    #[test]
    fn the_same_records_give_the_same_bytes() {
        let encoded = || file_of((1..500).map(|n| encode_record(&[click(n)])).collect()).content;
        assert_eq!(encoded(), encoded());
    }

    /// A file has no row if its offsets hold only transaction markers and aborted records.
    #[test]
    fn a_file_may_have_no_row() {
        let file = file_of(Vec::new());
        assert_eq!((file.rows, file.malformed_rows, file.event_times_ms), (0, 0, None));
        let reader = ParquetRecordBatchReaderBuilder::try_new(parquet_bytes(file.content)).unwrap().build().unwrap();
        assert_eq!(reader.map(|batch| batch.unwrap().num_rows()).sum::<usize>(), 0);
    }

    #[test]
    fn a_file_of_nothing_but_malformed_records_has_no_event_time() {
        let file = file_of(vec![Vec::new()]);
        assert_eq!((file.rows, file.malformed_rows, file.event_times_ms), (1, 1, None));
    }

    fn parquet_bytes(content: Vec<u8>) -> impl parquet::file::reader::ChunkReader + 'static {
        bytes::Bytes::from(content)
    }
}
