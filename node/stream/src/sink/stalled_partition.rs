//! Detects a stalled reader: its partition has records that it does not receive. Pure.
//!
//! A Kafka client may keep stale metadata in which a partition has no leader. Its reader then waits for ever, without
//! an error. An idle reader looks the same, so only the partition's end offset tells them apart.

use std::ops::Range;

use super::window_rows::OutProgress;

/// How far a reader has come.
#[derive(Debug)]
pub(super) struct ReadTo {
    next: OutProgress,
    /// The reader's offset at the last check, for each partition that had unread records.
    behind: OutProgress,
}

impl ReadTo {
    /// `progress`: the next offsets. A partition without one is read from its first record.
    pub(super) fn new(progress: OutProgress) -> ReadTo {
        ReadTo { next: progress, behind: OutProgress::new() }
    }

    pub(super) fn passed(&mut self, partition: (&'static str, i32), next: i64) {
        self.next.insert(partition, next);
    }

    /// Whether the partition had unread records at two consecutive checks, with no progress in between. `held` is the
    /// partition's current range of offsets.
    pub(super) fn is_stalled(&mut self, partition: (&'static str, i32), held: Range<i64>) -> bool {
        let next = self.next.get(&partition).copied().unwrap_or(0).max(held.start);
        let before = self.behind.remove(&partition);
        if next < held.end {
            self.behind.insert(partition, next);
        }
        next < held.end && before == Some(next)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ONE: (&str, i32) = ("topic", 1);

    #[test]
    fn only_a_partition_that_holds_more_and_gives_nothing_is_stalled() {
        let mut read = ReadTo::new(OutProgress::from([(ONE, 5)]));
        assert!(!read.is_stalled(ONE, 0..5) && !read.is_stalled(ONE, 0..5), "there is nothing to read");
        assert!(!read.is_stalled(ONE, 0..9), "it may have come this moment");
        read.passed(ONE, 7);
        assert!(!read.is_stalled(ONE, 0..9), "something came");
        assert!(read.is_stalled(ONE, 0..9));
    }

    #[test]
    fn a_partition_is_read_from_the_first_record_that_it_still_holds() {
        let mut read = ReadTo::new(OutProgress::new());
        assert!(!read.is_stalled(ONE, 40..40) && !read.is_stalled(ONE, 40..40), "all of it has left");
        assert!(!read.is_stalled(ONE, 40..41) && read.is_stalled(ONE, 40..41));
    }
}
