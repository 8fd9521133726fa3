//! The records of a topic that are not archived yet, as the rows that their files will have.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use clicktally_archive_file::rows::{Origin, Rows, Selection};
use clicktally_archive_file::{RawRecord, click_batch, conversion_batch, verdict_batch};
use clicktally_attribution::conversion;
use clicktally_database::Database;
use clicktally_database::billing::{ArchivedStream, archived_offsets, log_generations};
use clicktally_kafka::{CONVERSION_PARTITIONS, KafkaLog, TopicReaders};
use clicktally_proto::click_log::{LogError, RAW_CLICKS, VERDICT_PARTITIONS, VERDICTS};
use clicktally_proto::identity::log_id::LogId;
use clicktally_proto::identity::shard_key::{Partitioner, SALTS, ShardId};
use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryFutureExt};

use super::records_to_end::{RecordsToEnd, SILENCE_MAX};
use crate::error::ArchiveError;

/// Maximum number of bytes that one read takes from a topic. The archive is normally less than a minute behind.
const TAIL_BYTES_MAX: usize = 1 << 30;
/// The limit is this many bytes per group, if that is more. A group gets about 300 MiB in a minute at peak load.
const TAIL_BYTES_PER_GROUP: usize = 384 << 20;

pub(crate) struct Tail {
    stream: ArchivedStream,
    partitioner: Partitioner,
    readers: TopicReaders,
    topic: Option<LogId>,
    archived: BTreeMap<ShardId, u64>,
    read_bytes: AtomicUsize,
    pub(super) partitions: u16,
    /// The generation that the topic has in the archive, or will have.
    pub(crate) generation: u32,
}

impl Tail {
    pub(crate) async fn of(log: &KafkaLog, database: &Database, stream: ArchivedStream) -> Result<Tail, ArchiveError> {
        let partitioner = log.partitioner();
        let (name, partitions) = match stream {
            ArchivedStream::Clicks => (RAW_CLICKS, partitioner.groups() * SALTS),
            ArchivedStream::Conversions => (conversion::TOPIC, CONVERSION_PARTITIONS),
            ArchivedStream::Verdicts => (VERDICTS, VERDICT_PARTITIONS),
        };
        let readers = log.topic_readers(name)?;
        let silent = |_| LogError::Unavailable(format!("Kafka did not answer within {} s", SILENCE_MAX.as_secs()));
        let topic = tokio::time::timeout(SILENCE_MAX, readers.topic_id()).await.map_err(silent)??;
        let generations = log_generations(database, stream).await?;
        let is_begun = generations.of(topic) == Some(generations.newest());
        let archived = if is_begun { archived_offsets(database, stream).await? } else { BTreeMap::new() };
        let generation = generations.of(topic).unwrap_or(generations.newest() + 1);
        Ok(Tail {
            stream,
            partitioner,
            readers,
            topic,
            archived,
            read_bytes: AtomicUsize::new(0),
            partitions,
            generation,
        })
    }

    /// The range of offsets that Kafka currently holds for the partition.
    pub(crate) async fn offsets(&self, partition: ShardId) -> Result<Range<u64>, LogError> {
        Ok(self.readers.start_offset(partition).await?..self.readers.end_offset(partition).await?)
    }

    pub(crate) async fn records(&self, partition: ShardId, offsets: Range<u64>) -> Result<Vec<RawRecord>, LogError> {
        let reader = self.readers.open(partition, offsets.start, self.topic)?;
        let mut read = RecordsToEnd { partition, reader, end: offsets.end, silence_max: SILENCE_MAX };
        let mut records = Vec::new();
        while let Some(some) = read.next_records().await? {
            records.extend(some);
        }
        Ok(records)
    }

    /// The offsets that Kafka has beyond the archive. `listed_to` is the end of the partition's listed files, which may
    /// have been archived after this tail was opened.
    pub(super) async fn unarchived(&self, partition: ShardId, listed_to: u64) -> Result<Range<u64>, LogError> {
        let from = self.archived.get(&partition).copied().unwrap_or(0).max(listed_to);
        Ok(from..self.readers.end_offset(partition).await?)
    }

    pub(super) fn rows(
        self: Arc<Tail>,
        partition: ShardId,
        offsets: Range<u64>,
        selection: Selection,
    ) -> BoxStream<'static, Result<Rows, ArchiveError>> {
        let opened = async move {
            let records = RecordsToEnd::of_topic(&self.readers, self.topic, partition, offsets).await?;
            Ok(stream::try_unfold((records, self, selection), move |(mut records, tail, selection)| async move {
                let Some(reader) = &mut records else { return Ok(None) };
                let Some(some) = reader.next_records().await? else { return Ok(None) };
                Ok(Some((tail.decode(partition, &some, &selection)?, (records, tail, selection))))
            }))
        };
        opened.try_flatten_stream().boxed()
    }

    fn decode(&self, partition: ShardId, records: &[RawRecord], selection: &Selection) -> Result<Rows, ArchiveError> {
        let bytes = records.iter().map(|record| record.value.len()).sum();
        let bytes_max = TAIL_BYTES_MAX.max(usize::from(self.partitioner.groups()) * TAIL_BYTES_PER_GROUP);
        if self.read_bytes.fetch_add(bytes, Ordering::Relaxed) > bytes_max {
            return Err(ArchiveError::FarBehind { mib: bytes_max >> 20 });
        }
        let batch = match self.stream {
            ArchivedStream::Clicks => click_batch(partition, records, self.partitioner)?,
            ArchivedStream::Conversions => conversion_batch(partition.0, records)?,
            ArchivedStream::Verdicts => verdict_batch(partition.0, records)?,
        };
        Ok(Rows::new(Origin { partition, generation: self.generation, file: None }, selection.of_batch(&batch)?))
    }
}
