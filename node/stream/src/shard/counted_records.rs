//! Recognises a log that holds other records than those that were counted.
//!
//! The disks of brokers may be set back to an earlier copy, and a leader may be elected that lacks the newest records.
//! What is written then gets offsets that are counted already, while the topic keeps its id. Running readers notice it
//! by the epochs of the leaders. A new owner reads the last counted records again.
//!
//! The time of their arrival is enough: everything that was counted had arrived by [`ShardEntry::complete_to_ms`], and
//! what took its place arrived later.

use std::time::Duration;

use clicktally_proto::click_log::{ClickLog, LogError, ShardReader};
use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::fault::is_broken;
use clicktally_proto::identity::shard_key::ShardId;
use clicktally_proto::next_move::NextMove;
use clicktally_state::shards::ShardEntry;
use tokio::time::{Instant, sleep};

/// The newest offsets may be markers of transactions, which no reader hands over. So some more are read.
const OFFSETS: u64 = 16;
/// How often the reader is asked for what has arrived.
const LOOK_EVERY: Duration = Duration::from_millis(2);
/// A log that gives nothing for so long may have lost its end.
const PATIENCE: Duration = Duration::from_millis(500);

/// What a shard has counted last, as its next owner can recognise it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct CountedRecords {
    shard: ShardId,
    from: u64,
    to: u64,
    arrived_by_ms: UnixMillis,
}

impl CountedRecords {
    /// `None`: the shard has counted nothing since it began, or since an operator let it go on elsewhere.
    pub(super) fn of(shard: ShardId, entry: &ShardEntry) -> Option<CountedRecords> {
        let (from, to) = entry.last_range?;
        let from = from.max(to.saturating_sub(OFFSETS));
        Some(CountedRecords { shard, from, to, arrived_by_ms: entry.complete_to_ms })
    }

    /// The offset at which to open the reader for [`CountedRecords::compare`].
    pub(super) fn from(&self) -> u64 {
        self.from
    }

    fn judge(&self, offset: u64, arrival_ms: UnixMillis) -> Result<(), LogError> {
        if offset >= self.to || arrival_ms <= self.arrived_by_ms || is_broken("log-identity-ignored") {
            return Ok(());
        }
        let detail = "a later record has its place, so the brokers lost records that are counted".to_owned();
        Err(LogError::OffsetLost { shard: self.shard, offset, detail })
    }

    /// Reads them again. Records that retention has deleted, or that are damaged, cannot be compared, and the shard
    /// does not need them.
    ///
    /// # Errors
    /// [`LogError::OffsetLost`] if the log holds others now. An error that passes is returned as well.
    pub(super) async fn compare(&self, log: &dyn ClickLog, reader: &mut dyn ShardReader) -> Result<(), LogError> {
        let mut asks_again_at = Instant::now() + PATIENCE;
        while reader.position() < self.to {
            let mut judged = Ok(());
            let drained = reader.drain(1, &mut |record| judged = self.judge(record.offset, record.arrival_ms));
            judged?;
            match drained {
                Ok(0) if Instant::now() >= asks_again_at => {
                    if log.end_offset(self.shard).await? < self.to {
                        // The reader that follows reports the loss.
                        return Ok(());
                    }
                    asks_again_at = Instant::now() + PATIENCE;
                }
                Ok(0) => sleep(LOOK_EVERY).await,
                Ok(_) => {}
                Err(error) if error.next_move() == NextMove::Retry => return Err(error),
                Err(_) => return Ok(()),
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SHARD: ShardId = ShardId(3);

    fn counted(last_range: Option<(u64, u64)>) -> Option<CountedRecords> {
        CountedRecords::of(SHARD, &ShardEntry { last_range, complete_to_ms: 5_000, ..ShardEntry::default() })
    }

    #[test]
    fn a_record_that_arrived_later_than_what_was_counted_took_its_place() {
        let counted = counted(Some((40, 100))).unwrap();
        assert_eq!(counted.from(), 84);
        assert_eq!(counted.judge(99, 5_000), Ok(()));
        assert!(matches!(counted.judge(99, 5_001), Err(LogError::OffsetLost { offset: 99, .. })));
        assert_eq!(counted.judge(100, 5_001), Ok(()), "not counted yet");
    }

    #[test]
    fn a_shard_without_a_last_range_has_nothing_to_compare() {
        assert_eq!(counted(None), None);
        assert_eq!(counted(Some((97, 100))).map(|counted| counted.from()), Some(97), "never before the last range");
    }
}
