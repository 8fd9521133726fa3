//! Reads the topic `verdicts` for the groups that this node leads.

use std::collections::BTreeMap;

use clicktally_kafka::TopicReaders;
use clicktally_proto::click_log::{LogError, ShardReader, VERDICT_PARTITIONS};
use clicktally_proto::identity::log_id::LogId;
use clicktally_proto::identity::shard_key::ShardId;
use clicktally_proto::judged_clicks::JUDGED_PER_COMMAND_MAX;
use clicktally_proto::verdict::Verdict;
use clicktally_raft_store::group::Group;

use super::verdict_batch::VerdictBatch;

struct OpenPartition {
    reader: Box<dyn ShardReader>,
    /// Every group has read up to here, unless one of them failed.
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
            // They change the bill all the same, because the archive has them.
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

    /// Until the next read.
    pub(super) fn close(&mut self) {
        self.open.clear();
    }

    /// What has arrived that some of these groups have not read. Never waits for news.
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
            // Other records count for nothing, also on invoices.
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
