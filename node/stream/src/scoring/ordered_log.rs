//! Reads some partitions of the raw log in a deterministic order: second by second of arrival, and within a second
//! partition by partition. A second is read only after a *proof*: end offsets that were fetched after that second
//! ended.

use std::sync::Arc;

use clicktally_proto::click_log::{LogError, LogRecord, ShardReader};
use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::identity::shard_key::ShardId;

const SECOND_MS: u64 = 1_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Read {
    /// A record was read. Call again for the next record.
    More,
    /// Every record that arrived before [`OrderedLog::read_to_ms`] was handed over.
    SecondEnded,
    /// Records of this second are on their way from a broker.
    Waiting,
    /// The next second cannot be read until [`OrderedLog::prove`] supplies newer end offsets.
    CaughtUp,
}

struct Partition {
    shard: ShardId,
    reader: Box<dyn ShardReader>,
    /// The offset, arrival and value of a record that was read ahead.
    held: Option<(u64, UnixMillis, Vec<u8>)>,
    /// Every record that arrived before `proven_ms` has an offset below this end offset.
    end: u64,
}

impl Partition {
    /// Takes the next record off the reader, unless one is held. Returns whether one is held now.
    fn hold_next(&mut self) -> Result<bool, LogError> {
        if self.held.is_none() {
            let held = &mut self.held;
            self.reader
                .drain(1, &mut |record| *held = Some((record.offset, record.arrival_ms, record.value.to_vec())))?;
        }
        Ok(self.held.is_some())
    }
}

pub(super) struct OrderedLog {
    partitions: Vec<Partition>,
    /// The partition whose turn it is.
    current: usize,
    /// The start of the second that is being read.
    read_to_ms: UnixMillis,
    proven_ms: UnixMillis,
    open: Arc<Open>,
}

/// Opens the reader of a partition at an offset.
pub(super) type Open = dyn Fn(ShardId, u64) -> Result<Box<dyn ShardReader>, LogError> + Send + Sync;

impl OrderedLog {
    /// Opens the partitions in `starts`, each at its first offset that arrived at or after `from_ms`, a whole second.
    pub(super) fn at(open: Arc<Open>, starts: &[(ShardId, u64)], from_ms: UnixMillis) -> Result<OrderedLog, LogError> {
        let mut partitions = Vec::new();
        for &(shard, from) in starts {
            partitions.push(Partition { shard, reader: open(shard, from)?, held: None, end: from });
        }
        Ok(OrderedLog { partitions, current: 0, read_to_ms: from_ms, proven_ms: 0, open })
    }

    pub(super) fn read_to_ms(&self) -> UnixMillis {
        self.read_to_ms
    }

    /// Allows reading up to `time_ms`. `ends` holds the end offsets of all partitions of the topic, fetched after the
    /// log's clock had reached `time_ms`.
    pub(super) fn prove(&mut self, time_ms: UnixMillis, ends: &[u64]) {
        self.partitions.iter_mut().for_each(|partition| partition.end = ends[usize::from(partition.shard.0)]);
        self.proven_ms = time_ms;
    }

    /// Whether the next second needs a newer proof.
    pub(super) fn is_caught_up(&self) -> bool {
        self.read_to_ms + SECOND_MS > self.proven_ms
    }

    /// Whether a fetched record or an error is waiting. [`OrderedLog::read`] will return that error. Sends no request
    /// to a broker.
    pub(super) fn has_news(&mut self) -> bool {
        self.partitions.iter_mut().any(|partition| partition.hold_next().unwrap_or(true))
    }

    /// Hands over at most one record. Never waits.
    pub(super) fn read(&mut self, take: &mut dyn FnMut(ShardId, LogRecord<'_>)) -> Result<Read, LogError> {
        if self.is_caught_up() {
            return Ok(Read::CaughtUp);
        }
        let until_ms = self.read_to_ms + SECOND_MS;
        while let Some(Partition { shard, reader, held, end }) = self.partitions.get_mut(self.current) {
            if let Some((offset, arrival_ms, value)) = held.take_if(|(_, arrival_ms, _)| *arrival_ms < until_ms) {
                take(*shard, LogRecord { offset, arrival_ms, value: &value });
                return Ok(Read::More);
            }
            if held.is_none() {
                let drained = reader.drain(1, &mut |record| {
                    if record.arrival_ms < until_ms {
                        take(*shard, record);
                    } else {
                        *held = Some((record.offset, record.arrival_ms, record.value.to_vec()));
                    }
                });
                match drained {
                    Ok(0) if reader.position() >= *end => {}
                    Ok(0) => return Ok(Read::Waiting),
                    Ok(_) => return Ok(Read::More),
                    Err(LogError::Damaged { offset, .. }) => return self.pass_damage(offset),
                    Err(error) => return Err(error),
                }
            }
            self.current += 1;
        }
        (self.current, self.read_to_ms) = (0, until_ms);
        Ok(Read::SecondEnded)
    }

    /// Skips from a damaged batch to the partition's known end, so that one batch cannot stop the scoring of all
    /// partitions. The partition's shard halts and reports the details to the operator.
    fn pass_damage(&mut self, offset: u64) -> Result<Read, LogError> {
        let Partition { shard, reader, end, .. } = self.partitions.remove(self.current);
        // A partition has one reader at a time.
        drop(reader);
        let end = end.max(offset + 1);
        tracing::warn!(
            shard = shard.0,
            from = offset,
            to = end,
            "the scorer skips offsets, because a batch is damaged"
        );
        self.partitions.insert(self.current, Partition { shard, reader: (self.open)(shard, end)?, held: None, end });
        Ok(Read::More)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The arrivals in three partitions, of which one is idle.
    const ARRIVALS: [&[UnixMillis]; 3] = [&[900, 2_500], &[], &[100, 1_000, 1_001]];

    /// Has a record only at every `slowness`-th call.
    struct SlowReader {
        arrivals: &'static [UnixMillis],
        position: u64,
        slowness: u32,
        calls: u32,
    }

    impl ShardReader for SlowReader {
        fn drain(&mut self, _: usize, take: &mut dyn FnMut(LogRecord<'_>)) -> Result<usize, LogError> {
            self.calls += 1;
            let next = self.arrivals.get(self.position as usize).filter(|_| self.calls.is_multiple_of(self.slowness));
            let Some(&arrival_ms) = next else { return Ok(0) };
            take(LogRecord { offset: self.position, arrival_ms, value: &[] });
            self.position += 1;
            Ok(1)
        }

        fn position(&self) -> u64 {
            self.position
        }
    }

    #[test]
    fn the_order_does_not_depend_on_how_fast_partitions_answer_and_ends_at_the_proof() {
        for slowness in [[1, 1, 1], [7, 1, 1], [1, 1, 7]] {
            let open = move |shard: ShardId, position: u64| -> Result<Box<dyn ShardReader>, LogError> {
                let at = usize::from(shard.0);
                Ok(Box::new(SlowReader { arrivals: ARRIVALS[at], position, slowness: slowness[at], calls: 0 }))
            };
            let mut log = OrderedLog::at(Arc::new(open), &[0, 1, 2].map(|shard| (ShardId(shard), 0)), 0).unwrap();
            assert!(log.has_news());
            log.prove(2_900, &[2, 0, 3]);
            let mut seen = Vec::new();
            loop {
                let read = log.read(&mut |_, record| seen.push(record.arrival_ms.to_string())).unwrap();
                match read {
                    Read::SecondEnded => seen.push(format!("<{}", log.read_to_ms())),
                    Read::CaughtUp => break,
                    Read::More | Read::Waiting => {}
                }
            }
            assert_eq!(seen, ["900", "100", "<1000", "1000", "1001", "<2000"], "{slowness:?}");
        }
    }
}
