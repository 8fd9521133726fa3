//! Decides what the next Fetch asks for: which partitions there is memory for, their order, and how long the broker may
//! wait.

use std::time::Duration;

use tokio::time::Instant;

use super::feed::{FetchPosition, NodeMemory, Pace};
use crate::record_limits::{ENVELOPE_BYTES_MAX, WRITTEN_RECORD_BYTES_MAX};

/// Bytes asked for of one partition, and of a whole Fetch. Both are soft: a broker sends at least one whole batch,
/// however large.
pub(super) const PARTITION_BYTES: usize = 256 * 1024;
pub(super) const ANSWER_BYTES: usize = 1024 * 1024;
/// The largest answer accepted: what was asked for, one batch beyond it, and the names and numbers around them.
pub(super) const ANSWER_BYTES_MAX: usize = 32 * 1024 * 1024;
/// A partition whose chunks pin this many bytes of answers is left out until its reader has read some.
const PARTITION_PINNED_BYTES_MAX: usize = 2 * 1024 * 1024;
/// The same for readers that look once a second.
const BULK_PINNED_BYTES_MAX: usize = 12 * 1024 * 1024;
/// The least that all partitions together may hold, including an answer on its way.
pub(super) const HELD_BYTES_MAX_MIN: usize = 2 * ANSWER_BYTES;

const _: () = assert!(PARTITION_BYTES <= ANSWER_BYTES && ANSWER_BYTES <= PARTITION_PINNED_BYTES_MAX);
const _: () = assert!(ANSWER_BYTES + WRITTEN_RECORD_BYTES_MAX + ENVELOPE_BYTES_MAX < ANSWER_BYTES_MAX);

/// How long a broker waits for news before it answers. This delays no click: the first one ends the wait.
const WAIT_MAX: Duration = Duration::from_millis(100);
/// The same while a partition is left out, which may have room again long before the others have news.
const WAIT_MAX_LEFT_OUT: Duration = Duration::from_millis(10);
/// The same after so many answers in a row without a record. A partition that gets a reader interrupts this wait.
pub(super) const WAIT_MAX_IDLE: Duration = Duration::from_secs(2);
const IDLE_ANSWERS: u32 = 20;

/// A Fetch costs broker and fetcher the same whether it brings one click or a thousand. So a fetcher that has caught up
/// asks only this often.
const REST: Duration = Duration::from_millis(250);
/// The rest after a small answer that has not reached the ends, so that no broker can make the fetcher spin.
const SHORT_REST: Duration = Duration::from_millis(5);
const SMALL_ANSWER_BYTES: usize = 64 * 1024;
/// How long a checkpoint waits for the records that it must hold to prove its shard complete. Without them the
/// proof, and so every budget of the group, is a whole interval older.
pub(super) const HURRY_MAX: Duration = Duration::from_millis(100);
/// However often checkpoints hurry it, a fetcher that has caught up asks once in this time, after a short burst.
const HURRIED_GAP: Duration = Duration::from_millis(50);
const HURRIED_BURST: u32 = 3;

/// Limits the questions of a fetcher that has caught up, as a leaky bucket. A checkpoint that waits for a lagging
/// follower or an open transaction hurries after every answer.
#[derive(Debug, Default)]
pub(super) struct HurryLimit {
    empty_at: Option<Instant>,
}

impl HurryLimit {
    /// Counts a question, and returns the shortest time from it to the next.
    pub(super) fn shortest_rest(&mut self, sent: Instant) -> Duration {
        let earlier = self.empty_at.map_or(Duration::ZERO, |at| at.saturating_duration_since(sent));
        let level = earlier.min(HURRIED_GAP * HURRIED_BURST) + HURRIED_GAP;
        self.empty_at = Some(sent + level);
        level.saturating_sub(HURRIED_GAP * HURRIED_BURST).max(SHORT_REST)
    }
}

/// Whether a checkpoint waits for more records. No more arrive for a full partition, which only its own shard empties.
pub(super) fn is_awaited(partition: &FetchPosition, end: u64, pace: Pace) -> bool {
    partition.offset < end && !is_full(partition, pace)
}

/// Whether a partition is asked for. `memory`: what all partitions hold, including the answer to come. Above half of
/// its limit, only partitions that hold nothing are asked for. So partitions whose readers stand still (their
/// checkpoints find no quorum) cannot starve the others.
pub(super) fn has_room(partition: &FetchPosition, memory: &NodeMemory) -> bool {
    let (held_bytes, held_bytes_max) = (memory.held_bytes(), memory.held_bytes_max);
    if held_bytes > held_bytes_max {
        false
    } else if held_bytes > held_bytes_max / 2 {
        partition.pinned_bytes == 0
    } else {
        !is_full(partition, memory.pace)
    }
}

/// Whether a partition is left out until its own reader has read some.
fn is_full(partition: &FetchPosition, pace: Pace) -> bool {
    match pace {
        Pace::Prompt => partition.pinned_bytes >= PARTITION_PINNED_BYTES_MAX,
        Pace::Bulk => partition.pinned_bytes >= BULK_PINNED_BYTES_MAX,
    }
}

/// Puts the partitions first that have waited longest for records. A broker fills an answer in the order asked, and
/// sends a batch larger than the limit only for the first partition with records. Because they take turns, all make
/// progress.
pub(super) fn put_in_order<T>(asked: &mut [(FetchPosition, T)]) {
    asked.sort_by_key(|(position, _)| position.served);
}

pub(super) fn wait_max(is_any_left_out: bool, empty_answers: u32) -> Duration {
    match (is_any_left_out, empty_answers) {
        (true, _) => WAIT_MAX_LEFT_OUT,
        (false, ..IDLE_ANSWERS) => WAIT_MAX,
        (false, _) => WAIT_MAX_IDLE,
    }
}

/// The time from one question to the next. A checkpoint or a new reader ends it.
pub(super) fn rest(has_reached_ends: bool, answer_bytes: usize) -> Duration {
    match (has_reached_ends, answer_bytes) {
        (true, _) => REST,
        (false, ..SMALL_ANSWER_BYTES) => SHORT_REST,
        (false, _) => Duration::ZERO,
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;

    fn partition(pinned_bytes: usize, served: u64) -> FetchPosition {
        FetchPosition { offset: 0, last_epoch: -1, pinned_bytes, served }
    }

    #[test]
    fn a_partition_without_a_reader_is_left_out_and_does_not_starve_the_rest() {
        const HELD_BYTES_MAX: usize = 256 * 1024 * 1024;
        for (pace, pinned_max) in [(Pace::Prompt, PARTITION_PINNED_BYTES_MAX), (Pace::Bulk, BULK_PINNED_BYTES_MAX)] {
            let memory = Arc::new(NodeMemory::new(HELD_BYTES_MAX, pace));
            let mut held = memory.hold(ANSWER_BYTES);
            assert!(has_room(&partition(pinned_max - 1, 0), &memory));
            assert!(!has_room(&partition(pinned_max, 0), &memory));
            held.resize(HELD_BYTES_MAX / 2 + 1);
            assert!(!has_room(&partition(1, 0), &memory) && has_room(&partition(0, 0), &memory));
            held.resize(HELD_BYTES_MAX + 1);
            assert!(!has_room(&partition(0, 0), &memory));
        }
    }

    #[test]
    fn a_checkpoint_does_not_wait_for_a_full_partition() {
        let is_awaited = |pinned_bytes, end| is_awaited(&partition(pinned_bytes, 0), end, Pace::Prompt);
        assert!(is_awaited(0, 1) && !is_awaited(0, 0) && !is_awaited(PARTITION_PINNED_BYTES_MAX, 1));
    }

    #[test]
    fn a_fetcher_that_is_always_hurried_asks_twenty_times_a_second_and_a_pause_allows_a_burst_again() {
        let (mut limit, began) = (HurryLimit::default(), Instant::now());
        let (mut sent, mut questions) = (began, 0);
        while sent < began + Duration::from_secs(10) {
            sent += limit.shortest_rest(sent);
            questions += 1;
        }
        assert_eq!(questions, 200 + HURRIED_BURST);
        assert_eq!(limit.shortest_rest(sent + REST), SHORT_REST);
    }

    #[test]
    fn each_partition_comes_first_in_turn() {
        // This broker has records for one partition an answer only: the first that it is asked for.
        let mut served = [0; 5];
        let mut turns = Vec::new();
        for answer in 1..=10 {
            let mut asked: Vec<_> = (0..5).map(|index| (partition(0, served[index]), index)).collect();
            put_in_order(&mut asked);
            let first = asked[0].1;
            served[first] = answer;
            turns.push(first);
        }
        assert_eq!(turns, [0, 1, 2, 3, 4, 0, 1, 2, 3, 4]);
    }
}
