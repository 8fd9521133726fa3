//! Reads the records of a topic that are not archived yet.

use std::collections::BTreeMap;
use std::time::Duration;

use clicktally_database::Database;
use clicktally_database::billing::{ArchivedStream, archived_offsets, log_generations};
use clicktally_kafka::TopicReaders;
use clicktally_proto::click_log::LogRecord;
use clicktally_proto::identity::log_id::LogId;
use clicktally_proto::identity::shard_key::ShardId;

/// One question reads at most so much of a topic. The archive is normally less than a minute behind.
const TAIL_BYTES_MAX: usize = 1 << 30;
/// Other tasks run after so many records.
const RECORDS_PER_DRAIN: usize = 64;
/// How often a reader looks for records that are on their way.
const READ_PAUSE: Duration = Duration::from_millis(2);

/// What a topic has beyond the archive.
pub(crate) struct Tail<'a> {
    readers: &'a TopicReaders,
    topic: Option<LogId>,
    archived: BTreeMap<ShardId, u64>,
    read_bytes: usize,
    /// The generation that the topic has in the archive, or will have.
    pub(crate) generation: u32,
}

impl<'a> Tail<'a> {
    pub(crate) async fn of(
        readers: &'a TopicReaders,
        database: &Database,
        stream: ArchivedStream,
    ) -> anyhow::Result<Tail<'a>> {
        let topic = readers.topic_id().await?;
        let generations = log_generations(database, stream).await?;
        let is_begun = generations.of(topic) == Some(generations.newest());
        let archived = if is_begun { archived_offsets(database, stream).await? } else { BTreeMap::new() };
        let generation = generations.of(topic).unwrap_or(generations.newest() + 1);
        Ok(Tail { readers, topic, archived, read_bytes: 0, generation })
    }

    pub(crate) async fn read(
        &mut self,
        partition: ShardId,
        take: &mut (dyn FnMut(LogRecord<'_>) + Send),
    ) -> anyhow::Result<()> {
        let archived = self.archived.get(&partition).copied().unwrap_or(0);
        let end = self.readers.end_offset(partition).await?;
        if archived >= end {
            return Ok(());
        }
        let from = archived.max(self.readers.start_offset(partition).await?);
        let mut reader = self.readers.open(partition, from, self.topic)?;
        while reader.position() < end {
            let taken = reader.drain(RECORDS_PER_DRAIN, &mut |record| {
                self.read_bytes += record.value.len();
                take(record);
            })?;
            anyhow::ensure!(
                self.read_bytes <= TAIL_BYTES_MAX,
                "the archive is more than {} MiB behind the log: check that the archiver runs",
                TAIL_BYTES_MAX >> 20
            );
            if taken == 0 {
                tokio::time::sleep(READ_PAUSE).await;
            } else {
                tokio::task::yield_now().await;
            }
        }
        Ok(())
    }
}
