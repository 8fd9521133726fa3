//! What an archiver reads, and when it writes a file.

use std::num::NonZero;
use std::time::Duration;

use clicktally_attribution::conversion;
use clicktally_database::billing::{ArchivedStream, CountedTopic};
use clicktally_kafka::{CONVERSION_PARTITIONS, FetchBy, KafkaConnection};
use clicktally_proto::click_log::{RAW_CLICKS, VERDICT_PARTITIONS, VERDICTS};
use clicktally_proto::identity::shard_key::{GroupId, Partitioner, ShardId};

use super::buffer::FlushLimits;
use crate::error::ArchiveError;

/// Buffer size for each Raft group. At this size, the largest of a group's 16 buffers holds about 50,000 clicks.
const BUFFERED_BYTES_PER_GROUP: usize = 64 << 20;
/// Size limit of one node's buffers. A click takes about 165 bytes here and 36 in a file. With 16 groups and 500,000
/// clicks a second, each of three nodes has room for a file a minute from every shard: 117,000 clicks, and 4.3 files a
/// second in all. One node alone writes ten files of 50,000 clicks a second.
const BUFFERED_BYTES_MAX: usize = 1 << 30;

#[derive(Debug, Clone)]
pub struct ArchiveOptions {
    pub log: KafkaConnection,
    pub stream: ArchivedStream,
    pub topic: String,
    pub fetch: FetchBy,
    /// The topic that the stream counts. `None` if the brokers give topics no ids, or the groups have not recorded the
    /// id yet. The archiver then continues in whichever topic it finds.
    pub counted: Option<CountedTopic>,
    pub partitioner: Partitioner,
    /// The groups to archive, as `take_groups` returned them. `None`: the session owns the stream's lock, and the
    /// archiver reads every partition.
    pub groups: Option<Vec<GroupId>>,
    pub truncates_addresses: bool,
    /// A shard's buffer is flushed to a file at this many records.
    pub file_records_max: usize,
    /// A shard's buffer is flushed to a file at this many bytes of records.
    pub file_bytes_max: usize,
    /// A shard's buffer is flushed this long after its first record was read. This bounds how much is read again after
    /// a crash, and how far a query can lag.
    pub file_age_max: Duration,
    /// Size limit of all buffers together; at least `file_bytes_max`. Above it, the largest buffer is flushed. The
    /// files being written need up to half this size in addition, plus one buffer.
    pub buffered_bytes_max: usize,
    /// How many files are encoded at once; at least one.
    pub files_at_once: usize,
}

impl ArchiveOptions {
    pub fn new(log: KafkaConnection, partitioner: Partitioner) -> ArchiveOptions {
        ArchiveOptions {
            log,
            stream: ArchivedStream::Clicks,
            topic: RAW_CLICKS.to_owned(),
            fetch: FetchBy::default(),
            counted: None,
            partitioner,
            groups: None,
            truncates_addresses: false,
            file_records_max: 250_000,
            file_bytes_max: 64 << 20,
            file_age_max: Duration::from_secs(60),
            buffered_bytes_max: (usize::from(partitioner.groups()) * BUFFERED_BYTES_PER_GROUP).min(BUFFERED_BYTES_MAX),
            // The other cores are for capture and counting.
            files_at_once: std::thread::available_parallelism().map_or(1, NonZero::get).div_ceil(2),
        }
    }

    pub fn of_verdicts(log: KafkaConnection, partitioner: Partitioner) -> ArchiveOptions {
        ArchiveOptions {
            stream: ArchivedStream::Verdicts,
            topic: VERDICTS.to_owned(),
            file_bytes_max: 16 << 20,
            buffered_bytes_max: 32 << 20,
            ..ArchiveOptions::new(log, partitioner)
        }
    }

    pub fn of_conversions(log: KafkaConnection, partitioner: Partitioner) -> ArchiveOptions {
        let (stream, topic) = (ArchivedStream::Conversions, conversion::TOPIC.to_owned());
        ArchiveOptions { stream, topic, ..ArchiveOptions::of_verdicts(log, partitioner) }
    }

    pub fn shards(&self) -> Result<Vec<ShardId>, ArchiveError> {
        Ok(match &self.groups {
            Some(groups) => groups.iter().copied().flat_map(ShardId::of_group).collect(),
            None => (0..self.partitions()?).map(ShardId).collect(),
        })
    }

    fn partitions(&self) -> Result<u16, ArchiveError> {
        match self.stream {
            ArchivedStream::Clicks => {
                u16::try_from(self.partitioner.partitions()).map_err(|_| ArchiveError::Overflow("partitions"))
            }
            ArchivedStream::Conversions => Ok(CONVERSION_PARTITIONS),
            ArchivedStream::Verdicts => Ok(VERDICT_PARTITIONS),
        }
    }

    pub(super) fn limits(&self) -> FlushLimits {
        FlushLimits {
            records_max: self.file_records_max,
            bytes_max: self.file_bytes_max.min(self.buffered_bytes_max),
            age_max: self.file_age_max,
            all_bytes_max: self.buffered_bytes_max,
        }
    }
}
