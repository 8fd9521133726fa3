//! How long clicks have waited to be written to Kafka. They are spend that no count shows, however fresh the counts
//! are.

use std::collections::BTreeMap;
use std::time::Duration;

use clicktally_proto::identity::ids::NodeId;

/// Write failures at most this far apart count as one continuous wait, because a sender retries an unacknowledged
/// click, here or at another node.
const REPEAT_WITHIN: Duration = Duration::from_secs(10);
/// Lifetime of a reported wait that is not for a partition. Such a wait is reported repeatedly while it lasts, so a
/// dead node's last report expires instead of pausing the cluster.
const REPORT_LIFE: Duration = Duration::from_secs(3);

/// Where clicks wait.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum WaitingPlace {
    /// The senders hold the clicks until this Kafka partition acknowledges them.
    Partition(i32),
    Spool,
    /// The senders hold the clicks or have dropped them, because this node refuses clicks while its disk is full.
    FullDisk,
    /// Another node has reported a wait of any of these kinds.
    Node(NodeId),
}

/// The current waits of unwritten clicks, by place. All times are monotonic.
#[derive(Debug, Default)]
pub struct Unwritten {
    /// How long clicks had waited, and when that was noted.
    waits: BTreeMap<WaitingPlace, (Duration, Duration)>,
}

impl Unwritten {
    /// Records how long clicks have waited at `place`. A `waited` of zero clears the wait.
    pub fn note(&mut self, place: WaitingPlace, waited: Duration, now: Duration) {
        self.expire(now);
        let before = self.waits.remove(&place).filter(|_| matches!(place, WaitingPlace::Partition(_)));
        if !waited.is_zero() {
            let continued = before.map(|(waited, at)| waited + now.saturating_sub(at)).unwrap_or_default();
            self.waits.insert(place, (waited.max(continued), now));
        }
    }

    /// The longest wait anywhere.
    pub fn longest(&mut self, now: Duration) -> Duration {
        self.expire(now);
        self.waits.values().map(|(waited, _)| *waited).max().unwrap_or_default()
    }

    /// The longest wait at this node. A node announces only its own waits, so that no wait echoes between nodes.
    pub fn longest_here(&mut self, now: Duration) -> Duration {
        self.expire(now);
        let own = self.waits.iter().filter(|(place, _)| !matches!(place, WaitingPlace::Node(_)));
        own.map(|(_, (waited, _))| *waited).max().unwrap_or_default()
    }

    pub fn is_empty(&self) -> bool {
        self.waits.is_empty()
    }

    fn expire(&mut self, now: Duration) {
        self.waits.retain(|place, (_, at)| {
            let life = if matches!(place, WaitingPlace::Partition(_)) { REPEAT_WITHIN } else { REPORT_LIFE };
            now.saturating_sub(*at) <= life
        });
    }
}

#[cfg(test)]
mod tests {
    use super::WaitingPlace::{Node, Partition, Spool};
    use super::*;

    const fn s(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    #[test]
    fn failed_writes_of_a_partition_are_one_wait_until_one_succeeds_or_the_senders_have_left() {
        let mut unwritten = Unwritten::default();
        unwritten.note(Partition(1), s(5), s(100));
        assert_eq!(unwritten.longest(s(109)), s(5), "one failure pauses nothing");
        unwritten.note(Partition(1), s(1), s(109));
        unwritten.note(Partition(2), s(0), s(109));
        assert_eq!(unwritten.longest(s(110)), s(14));
        unwritten.note(Partition(1), s(0), s(110));
        assert!(unwritten.is_empty());
        unwritten.note(Partition(1), s(5), s(120));
        assert_eq!(unwritten.longest(s(131)), s(0));
    }

    #[test]
    fn the_wait_of_another_node_counts_while_it_is_reported_and_is_not_passed_on() {
        let mut unwritten = Unwritten::default();
        unwritten.note(Node(2), s(30), s(100));
        unwritten.note(Spool, s(9), s(100));
        unwritten.note(Spool, s(2), s(101));
        assert_eq!((unwritten.longest(s(101)), unwritten.longest_here(s(101))), (s(30), s(2)));
        assert_eq!(unwritten.longest(s(104)), s(2));
    }
}
