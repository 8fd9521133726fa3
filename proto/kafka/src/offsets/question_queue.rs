//! Decides which questions for offsets go into which request. Pure.
//!
//! A broker works through every request, also one whose caller has given up. If each caller sent its own, a slow broker
//! would get them faster than it answers, and every answer would come too late. So a partition is in one request at a
//! time, and partitions share one.
//!
//! A caller never joins a request that is on its way. That answer may be older than the call, and would prove nothing.

use std::collections::{BTreeMap, BTreeSet};

/// A topic, and the number of one of its partitions.
pub(crate) type Partition = (&'static str, i32);

/// `C`: a caller that waits for an answer.
pub(super) struct QuestionQueue<C> {
    waiting: BTreeMap<Partition, Vec<C>>,
    /// In a request that is on its way.
    asked: BTreeSet<Partition>,
    /// These have answered since a shared request last failed. Any other is asked alone, because the client library
    /// fails a whole request for one silent partition.
    answering: BTreeSet<Partition>,
    is_shared_on_its_way: bool,
}

/// Must come back through [`QuestionQueue::answered`] or [`QuestionQueue::failed`].
pub(super) struct Request<C> {
    callers: BTreeMap<Partition, Vec<C>>,
    is_shared: bool,
}

impl<C> Request<C> {
    /// In order.
    pub(super) fn partitions(&self) -> Vec<Partition> {
        self.callers.keys().copied().collect()
    }
}

impl<C> Default for QuestionQueue<C> {
    fn default() -> QuestionQueue<C> {
        QuestionQueue {
            waiting: BTreeMap::new(),
            asked: BTreeSet::new(),
            answering: BTreeSet::new(),
            is_shared_on_its_way: false,
        }
    }
}

impl<C> QuestionQueue<C> {
    pub(super) fn push(&mut self, partition: Partition, caller: C) {
        self.waiting.entry(partition).or_default().push(caller);
    }

    /// A request that may be sent now.
    pub(super) fn next_request(&mut self) -> Option<Request<C>> {
        let free = self.waiting.keys().copied().filter(|partition| !self.asked.contains(partition));
        let (shared, alone): (Vec<_>, Vec<_>) = free.partition(|partition| self.answering.contains(partition));
        let is_shared = alone.is_empty();
        if is_shared && (self.is_shared_on_its_way || shared.is_empty()) {
            return None;
        }
        let partitions = if is_shared { &shared[..] } else { &alone[..1] };
        self.is_shared_on_its_way |= is_shared;
        self.asked.extend(partitions);
        let callers = partitions.iter().filter_map(|partition| self.waiting.remove_entry(partition)).collect();
        Some(Request { callers, is_shared })
    }

    /// Returns the callers of each of [`Request::partitions`].
    pub(super) fn answered(&mut self, request: Request<C>) -> Vec<Vec<C>> {
        self.end(&request);
        self.answering.extend(request.callers.keys());
        request.callers.into_values().collect()
    }

    /// Returns the callers that get the error. The error of several partitions may be that of any one, so their callers
    /// wait again.
    pub(super) fn failed(&mut self, request: Request<C>) -> Vec<C> {
        self.end(&request);
        if request.is_shared {
            // Partitions that were not asked may be on the same broker.
            self.answering.clear();
        }
        if request.callers.len() == 1 {
            return request.callers.into_values().flatten().collect();
        }
        for (partition, callers) in request.callers {
            self.waiting.entry(partition).or_default().extend(callers);
        }
        Vec::new()
    }

    fn end(&mut self, request: &Request<C>) {
        self.is_shared_on_its_way &= !request.is_shared;
        for partition in request.callers.keys() {
            let was_asked = self.asked.remove(partition);
            assert!(was_asked, "a partition is in one request at a time");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PARTITIONS: [Partition; 3] = [("topic", 0), ("topic", 1), ("topic", 2)];

    type Queue = QuestionQueue<u32>;

    fn requests(queue: &mut Queue) -> Vec<Request<u32>> {
        std::iter::from_fn(|| queue.next_request()).collect()
    }

    fn only_request(queue: &mut Queue) -> Request<u32> {
        let mut requests = requests(queue);
        assert_eq!(requests.len(), 1);
        requests.remove(0)
    }

    fn ask_all(queue: &mut Queue, caller: u32) {
        for partition in PARTITIONS {
            queue.push(partition, caller);
        }
    }

    /// Every partition has answered once.
    fn answering_queue() -> Queue {
        let mut queue = Queue::default();
        ask_all(&mut queue, 0);
        for request in requests(&mut queue) {
            queue.answered(request);
        }
        queue
    }

    #[test]
    fn callers_that_come_while_a_request_is_on_its_way_share_the_next_one() {
        let mut queue = answering_queue();
        queue.push(PARTITIONS[0], 1);
        let first = only_request(&mut queue);
        ask_all(&mut queue, 2);
        ask_all(&mut queue, 3);
        assert!(queue.next_request().is_none());
        assert_eq!(queue.answered(first), [[1]], "this answer may be older than the later calls");
        let second = only_request(&mut queue);
        assert_eq!(second.partitions(), PARTITIONS);
        assert_eq!(queue.answered(second), [[2, 3]; 3]);
    }

    #[test]
    fn a_broker_that_stands_still_gets_one_request_for_each_partition_however_many_ask() {
        let mut queue = Queue::default();
        let mut sent = Vec::new();
        for caller in 0..1_000 {
            ask_all(&mut queue, caller);
            sent.extend(requests(&mut queue));
        }
        assert_eq!(sent.len(), PARTITIONS.len());
    }

    #[test]
    fn a_silent_partition_fails_its_own_callers_and_holds_up_the_others_once() {
        let mut queue = answering_queue();
        ask_all(&mut queue, 1);
        let shared = only_request(&mut queue);
        assert!(queue.failed(shared).is_empty());
        let mut alone = requests(&mut queue);
        let silent = alone.remove(0);
        for request in alone {
            assert_eq!(queue.answered(request), [[1]]);
        }

        ask_all(&mut queue, 2);
        assert_eq!(only_request(&mut queue).partitions(), PARTITIONS[1..]);
        assert_eq!(queue.failed(silent), [1]);
        assert_eq!(only_request(&mut queue).partitions(), PARTITIONS[..1]);
    }
}
