//! Repairs a partition whose end was lost, as by a power cut or an unclean election.
//!
//! Kafka gives the lost offsets to new records. The shard and the archiver are past them, and would never read those.
//!
//! 1. Fill the partition with fillers up to the offset that the readers have reached. New records come after it.
//! 2. Write the records again that arrived below that offset after the loss.

use std::time::Duration;

use clicktally_proto::click_log::{ClickLog, LogError, OutRecord, RAW_CLICKS};
use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::identity::shard_key::ShardId;

use crate::topic_readers::TopicReaders;

/// No reader can decode it. The archive keeps it as an unreadable record.
const FILLER: &[u8] = br#"{"filler":"Kafka lost the record of this offset"}"#;
const FILLERS_AT_ONCE: u64 = 10_000;
/// A record has up to 1 MiB.
const COPIES_AT_ONCE: usize = 64;
const READ_PAUSE: Duration = Duration::from_millis(10);
const SILENT_READS_MAX: u32 = 3_000;

pub(crate) async fn refill(
    log: &dyn ClickLog,
    (topic, readers): (&'static str, TopicReaders),
    shard: ShardId,
    known_end: u64,
    counted_by_ms: UnixMillis,
) -> Result<u64, LogError> {
    let record = |value| OutRecord { topic, partition: Some(shard.partition()), key: Vec::new(), value };
    loop {
        // Only clicks may come in transactions, whose records count before they are readable.
        let end = if topic == RAW_CLICKS { log.written_end(shard).await? } else { readers.end_offset(shard).await? };
        let missing @ 1.. = known_end.saturating_sub(end) else { break };
        log.publish((0..missing.min(FILLERS_AT_ONCE)).map(|_| record(FILLER.to_vec())).collect()).await?;
    }
    let from = readers.offset_at(shard, counted_by_ms + 1).await?;
    if from >= known_end {
        return Ok(0);
    }
    let (mut reader, mut copied, mut silent_reads) = (readers.open(shard, from, None)?, 0, 0);
    while reader.position() < known_end {
        let mut copies = Vec::new();
        let read = reader.drain(COPIES_AT_ONCE, &mut |found| {
            if found.offset < known_end && found.arrival_ms > counted_by_ms && found.value != FILLER {
                copies.push(record(found.value.to_vec()));
            }
        })?;
        silent_reads = if read == 0 { silent_reads + 1 } else { 0 };
        if silent_reads > SILENT_READS_MAX {
            return Err(LogError::Unavailable(format!("partition {} sends nothing: try again", shard.0)));
        }
        copied += copies.len() as u64;
        if copies.is_empty() {
            tokio::time::sleep(READ_PAUSE * u32::from(read == 0)).await
        } else {
            log.publish(copies).await?
        }
    }
    Ok(copied)
}
