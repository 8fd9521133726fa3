//! Reads the topic `verdicts` for the groups that this node leads.

use std::collections::BTreeMap;
use std::time::Duration;

use clicktally_kafka::TopicReaders;
use clicktally_proto::click_log::{LogError, ShardReader, VERDICT_PARTITIONS};
use clicktally_proto::identity::log_id::LogId;
use clicktally_proto::identity::shard_key::ShardId;
use clicktally_proto::judged_clicks::JUDGED_PER_COMMAND_MAX;
use clicktally_proto::verdict::Verdict;
use clicktally_raft_store::group::Group;

use super::early_verdicts::{EarlyVerdicts, waiting_since_ms};
use super::verdict_batch::VerdictBatch;

/// How often a reader looks for records that are on their way.
pub(super) const READ_PAUSE: Duration = Duration::from_millis(5);

struct OpenPartition {
    reader: Box<dyn ShardReader>,
    /// The offset up to which every group has read, unless a group's proposal failed.
    read_to: u64,
}

impl OpenPartition {
    async fn at(
        verdicts: &TopicReaders,
        topic: Option<LogId>,
        partition: u16,
        from: u64,
    ) -> Result<OpenPartition, LogError> {
        let number = ShardId(partition);
        let start = verdicts.start_offset(number).await?;
        if start > from {
            // The lost verdicts still change the bill, because the archive has them.
            tracing::warn!(partition, from, start, "Kafka has lost verdicts that were not yet credited to budgets");
        }
        Ok(OpenPartition { reader: verdicts.open(number, from.max(start), topic)?, read_to: from })
    }
}

pub(super) struct VerdictReader {
    verdicts: TopicReaders,
    topic: Option<LogId>,
    open: BTreeMap<u16, OpenPartition>,
}

impl VerdictReader {
    pub(super) fn new(verdicts: TopicReaders) -> VerdictReader {
        VerdictReader { verdicts, topic: None, open: BTreeMap::new() }
    }

    /// The topic of the last batches.
    pub(super) fn topic(&self) -> Option<LogId> {
        self.topic
    }

    /// Closes the partition readers. The next read opens them again.
    pub(super) fn close(&mut self) {
        self.open.clear();
    }

    /// Rereads the verdicts that a group has read recently, because some may still wait for their clicks.
    pub(super) async fn recall(&mut self, group: &Group) -> Result<EarlyVerdicts, LogError> {
        // A partition has one reader at a time.
        self.close();
        let (topic, since_ms) = (self.verdicts.topic_id().await?, group.read(waiting_since_ms));
        let mut early = EarlyVerdicts::default();
        for partition in 0..VERDICT_PARTITIONS {
            let (number, read_to) = (ShardId(partition), group.read(|state| state.verdicts_read_to(topic, partition)));
            if read_to == 0 {
                continue;
            }
            let to = read_to.min(self.verdicts.end_offset(number).await?);
            let from = self.verdicts.offset_at(number, since_ms).await?;
            if from >= to {
                continue;
            }
            let mut reader = self.verdicts.open(number, from, topic)?;
            while reader.position() < to {
                let mut batch = VerdictBatch { partition, from, to, verdicts: Vec::new() };
                reader.drain(JUDGED_PER_COMMAND_MAX, &mut |record| {
                    let verdict = Verdict::read(record.value).ok().filter(|_| record.offset < to);
                    batch.verdicts.extend(verdict.map(|verdict| (record.offset, verdict)));
                })?;
                group.read(|state| early.recall(&batch, state));
                tokio::time::sleep(READ_PAUSE).await;
            }
        }
        Ok(early)
    }

    /// Returns the available verdicts that any of these groups has not read. It never waits for new records.
    pub(super) async fn read(&mut self, led: &[Group]) -> Result<Vec<VerdictBatch>, LogError> {
        if self.open.is_empty() {
            self.topic = self.verdicts.topic_id().await?;
        }
        let mut batches = Vec::new();
        for partition in 0..VERDICT_PARTITIONS {
            let read_to = |group: &Group| group.read(|state| state.verdicts_read_to(self.topic, partition));
            let from = led.iter().map(read_to).min().unwrap_or(0);
            batches.extend(self.read_partition(partition, from).await?);
        }
        Ok(batches)
    }

    async fn read_partition(&mut self, partition: u16, from: u64) -> Result<Option<VerdictBatch>, LogError> {
        let mut open = match self.open.remove(&partition).filter(|open| open.read_to == from) {
            Some(open) => open,
            None => OpenPartition::at(&self.verdicts, self.topic, partition, from).await?,
        };
        let mut verdicts = Vec::new();
        let read = open.reader.drain(JUDGED_PER_COMMAND_MAX, &mut |record| {
            // Malformed records are skipped, as invoices skip them. Each group decides which verdicts it takes.
            verdicts.extend(Verdict::read(record.value).ok().map(|verdict| (record.offset, verdict)));
        })?;
        if read > 0 {
            open.read_to = open.reader.position();
        }
        let to = open.read_to;
        self.open.insert(partition, open);
        Ok((read > 0).then_some(VerdictBatch { partition, from, to, verdicts }))
    }
}
