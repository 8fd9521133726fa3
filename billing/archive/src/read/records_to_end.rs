//! Reads a partition up to a known end.

use std::ops::Range;
use std::time::Duration;

use clicktally_archive_file::RawRecord;
use clicktally_kafka::TopicReaders;
use clicktally_proto::click_log::{LogError, ShardReader};
use clicktally_proto::identity::log_id::LogId;
use clicktally_proto::identity::shard_key::ShardId;

const RECORDS_PER_DRAIN: usize = 256;
/// How often a reader looks for records that are on their way.
const READ_PAUSE: Duration = Duration::from_millis(2);
/// A read fails after this long without a record from Kafka.
pub(super) const SILENCE_MAX: Duration = Duration::from_secs(30);

pub struct RecordsToEnd {
    pub partition: ShardId,
    pub reader: Box<dyn ShardReader>,
    /// Exclusive.
    pub end: u64,
    pub silence_max: Duration,
}

impl RecordsToEnd {
    /// Opens a reader of the part of this offset range that Kafka still has. `None` if Kafka has none of it.
    ///
    /// # Errors
    /// Kafka does not answer, or its topic is not the one with this id.
    #[clicktally_proto::boxed]
    pub async fn of_topic(
        readers: &TopicReaders,
        topic: Option<LogId>,
        partition: ShardId,
        Range { start: from, end }: Range<u64>,
    ) -> Result<Option<RecordsToEnd>, LogError> {
        let from = if from < end { from.max(readers.start_offset(partition).await?) } else { end };
        let reader = (from < end).then(|| readers.open(partition, from, topic)).transpose()?;
        Ok(reader.map(|reader| RecordsToEnd { partition, reader, end, silence_max: SILENCE_MAX }))
    }

    /// Some records, in order. `None` after the last one.
    ///
    /// # Errors
    /// Any error of the reader; `Unavailable` if it delivers nothing for `silence_max`.
    #[clicktally_proto::boxed]
    pub async fn next_records(&mut self) -> Result<Option<Vec<RawRecord>>, LogError> {
        let (mut records, mut silence) = (Vec::new(), Duration::ZERO);
        while self.reader.position() < self.end {
            self.reader.drain(RECORDS_PER_DRAIN, &mut |record| {
                records.push(RawRecord {
                    offset: record.offset,
                    arrival_ms: record.arrival_ms,
                    value: record.value.to_vec(),
                });
            })?;
            records.retain(|record| record.offset < self.end);
            if !records.is_empty() {
                tokio::task::yield_now().await;
                return Ok(Some(records));
            }
            silence += READ_PAUSE;
            if silence > self.silence_max {
                let partition = self.partition.0;
                let remedy = "check the brokers, the archive, and the right to read the topic";
                return Err(LogError::Unavailable(format!("partition {partition} sends nothing: {remedy}")));
            }
            tokio::time::sleep(READ_PAUSE).await;
        }
        Ok(None)
    }
}
