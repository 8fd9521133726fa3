//! Notices a partition that holds more than its reader gets. Pure.
//!
//! A client of the log may keep having seen a partition without a leader. Its reader then waits for ever, without an
//! error. A reader that waits because there is nothing to read looks the same, so the end of the partition decides.

use std::ops::Range;

use super::window_rows::OutProgress;

/// How far a reader has come.
#[derive(Debug)]
pub(super) struct ReadTo {
    next: OutProgress,
    /// Where it was at the last look, for partitions that held more.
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

    /// Whether the partition held more at two looks in a row, and nothing of it came in between. `held`: the offsets
    /// that it has now.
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
