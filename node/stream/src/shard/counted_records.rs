//! Detects that a Kafka partition no longer holds the records that were counted.
//!
//! The disks of brokers may be restored from an earlier copy, and a leader may be elected that lacks the newest
//! records. New records then get offsets that are counted already, while the topic keeps its id. Running readers notice
//! that by the leader epochs. A new owner reads the last counted records again.
//!
//! Comparing ingest times is enough: every counted record had arrived by [`ShardEntry::complete_to_ms`], and any
//! replacement arrived later.

use std::time::Duration;

use clicktally_proto::click_log::{ClickLog, LogError, ShardReader};
use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::fault::is_broken;
use clicktally_proto::identity::shard_key::ShardId;
use clicktally_proto::next_move::NextMove;
use clicktally_state::shards::ShardEntry;
use tokio::time::{Instant, sleep};

/// Number of offsets to read again. It is more than one, because the newest offsets may be transaction markers, which
/// readers skip.
const OFFSETS: u64 = 16;
/// Polling interval of the reader.
const LOOK_EVERY: Duration = Duration::from_millis(2);
/// After this long without a record, check whether the partition has lost its tail.
const PATIENCE: Duration = Duration::from_millis(500);

/// The last offsets that a shard has counted, with a bound on their ingest time, for its next owner to verify.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct CountedRecords {
    shard: ShardId,
    from: u64,
    to: u64,
    arrived_by_ms: UnixMillis,
}

impl CountedRecords {
    /// `None` if the shard has counted nothing since it began, or since an operator moved its offset.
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

    /// Reads the records again and checks their ingest times. Records that retention has deleted, or that are damaged,
    /// cannot be compared, and the shard does not need them.
    ///
    /// # Errors
    /// [`LogError::OffsetLost`] if the partition now holds other records. Transient errors are returned too.
    pub(super) async fn compare(&self, log: &dyn ClickLog, reader: &mut dyn ShardReader) -> Result<(), LogError> {
        let mut asks_again_at = Instant::now() + PATIENCE;
        while reader.position() < self.to {
            let mut judged = Ok(());
            let drained = reader.drain(1, &mut |record| judged = self.judge(record.offset, record.arrival_ms));
            judged?;
            match drained {
                Ok(0) if Instant::now() >= asks_again_at => {
                    if log.end_offset(self.shard).await? < self.to {
                        // The shard's own reader, which opens next, reports the loss.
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
