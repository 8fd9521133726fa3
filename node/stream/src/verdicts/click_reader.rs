//! Feeds searches for judged clicks from the raw log.

use clicktally_kafka::{KafkaLog, TopicReaders};
use clicktally_proto::click_log::{LogError, RAW_CLICKS};
use clicktally_proto::identity::log_id::LogId;
use futures::future::try_join_all;

use super::click_search::ClickSearch;
use super::verdict_batch::GroupVerdicts;
use super::verdict_reader::READ_PAUSE;

/// Number of records that a search reads before it yields to other tasks.
const RECORDS_PER_LOOK: usize = 200;
/// A search reads through a gap of up to this much ingest time, and seeks past a longer gap.
const JUMP_MS: u64 = 10_000;
/// A search reads through a gap of up to this many records between two offsets that verdicts name, and seeks past a
/// longer gap.
const JUMP_RECORDS: u64 = 1_000;

pub(super) struct ClickReader {
    clicks: TopicReaders,
}

impl ClickReader {
    pub(super) fn new(log: &KafkaLog) -> Result<ClickReader, LogError> {
        Ok(ClickReader { clicks: log.topic_readers(RAW_CLICKS)? })
    }

    pub(super) async fn find(&self, verdicts: &mut GroupVerdicts) -> Result<(), LogError> {
        let raw_topic = verdicts.raw_topic();
        try_join_all(verdicts.searches_mut().map(|search| self.search(search, raw_topic))).await.map(drop)
    }

    /// Reads the records below `end` that verdicts name.
    async fn read_named(&self, search: &mut ClickSearch, raw_topic: Option<LogId>, end: u64) -> Result<(), LogError> {
        if search.next_position(0).is_none() {
            return Ok(());
        }
        let shard = search.shard();
        let mut reached = self.clicks.start_offset(shard).await?;
        while let Some(from) = search.next_position(reached).filter(|from| *from < end) {
            let mut reader = self.clicks.open(shard, from, raw_topic)?;
            reached = from;
            while search.next_position(reached).is_some_and(|next| next < end && next - reached <= JUMP_RECORDS) {
                let read = reader.drain(RECORDS_PER_LOOK, &mut |record| search.take_named(record))?;
                pause_after(read).await;
                reached = reader.position().max(from);
            }
        }
        Ok(())
    }

    async fn search(&self, search: &mut ClickSearch, raw_topic: Option<LogId>) -> Result<(), LogError> {
        if search.next_ms().is_none() {
            return Ok(());
        }
        let shard = search.shard();
        let end = self.clicks.end_offset(shard).await?;
        self.read_named(search, raw_topic, end).await?;
        while let Some(from_ms) = search.next_ms() {
            let from = self.clicks.offset_at(shard, from_ms).await?;
            if from >= end {
                return Ok(());
            }
            let mut reader = self.clicks.open(shard, from, raw_topic)?;
            while search.next_ms().is_some_and(|next_ms| next_ms <= search.reached_ms().max(from_ms) + JUMP_MS) {
                let read = reader.drain(RECORDS_PER_LOOK, &mut |record| search.take(record))?;
                if reader.position() >= end {
                    return Ok(());
                }
                pause_after(read).await;
            }
        }
        Ok(())
    }
}

/// Lets other tasks run, or waits for records if none was read.
async fn pause_after(read: usize) {
    if read == 0 {
        tokio::time::sleep(READ_PAUSE).await;
    } else {
        tokio::task::yield_now().await;
    }
}
