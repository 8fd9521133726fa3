//! Reads one partition of a topic in order with the client library, from the offset at which it was opened.
//!
//! After a restart of a broker, the library may stop fetching a partition without an error. `fetch_watch` detects that.
//! The shared client is then replaced, and each reader continues at its position with the new one.

use std::sync::Arc;
use std::time::Duration;

use clicktally_proto::click::record::RECORD_BYTES_MAX;
use clicktally_proto::click_log::{LogError, LogRecord, ShardReader};
use clicktally_proto::clock::{Clock, SystemClock};
use clicktally_proto::identity::shard_key::ShardId;
use rdkafka::TopicPartitionList;
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::error::{KafkaError, RDKafkaErrorCode};
use rdkafka::topic_partition_list::Offset;

use super::client_error::log_error;
use super::connection::ReadingClient;
use super::fetch_watch::{FetchStep, FetchWatch};
use super::partition_queue::{Fetched, PartitionQueue};
use super::rights::{Right, denied};

pub(super) struct LibrdkafkaShardReader {
    topic: Arc<str>,
    shard: ShardId,
    /// The next offset due. Offsets may have holes; they never go back.
    position: u64,
    queue: PartitionQueue,
    /// Set by the first error and never cleared, because records behind it may lie behind a hole.
    failure: Option<LogError>,
    watch: FetchWatch,
    /// The consumer that the partition is assigned to. `client` may have replaced it.
    consumer: Arc<BaseConsumer>,
    client: Arc<ReadingClient>,
}

impl LibrdkafkaShardReader {
    pub(super) fn open(
        client: &Arc<ReadingClient>,
        topic: &Arc<str>,
        shard: ShardId,
        from: u64,
    ) -> Result<LibrdkafkaShardReader, LogError> {
        let consumer = client.consumer();
        let queue = PartitionQueue::detach(&consumer, topic, shard.partition())
            .ok_or_else(|| LogError::Unavailable(format!("the Kafka client has no queue for shard {}", shard.0)))?;
        let offset = i64::try_from(from).map_err(|_| LogError::OffsetLost {
            shard,
            offset: from,
            detail: "the offset is larger than any offset of a log".into(),
        })?;
        let mut assignment = TopicPartitionList::new();
        assignment
            .add_partition_offset(topic, shard.partition(), Offset::Offset(offset))
            .and_then(|()| consumer.incremental_assign(&assignment))
            // An earlier reader of this shard in this process is still being closed, so trying again helps.
            .map_err(|error| LogError::Unavailable(format!("cannot open shard {}: {error}", shard.0)))?;
        let (topic, client) = (Arc::clone(topic), Arc::clone(client));
        let watch = FetchWatch::assigned(SystemClock.monotonic());
        Ok(LibrdkafkaShardReader { topic, shard, position: from, queue, failure: None, watch, consumer, client })
    }

    /// Moves to the consumer that has replaced this reader's. Records that were not handed over are fetched again.
    fn follow_replacement(&mut self) {
        if self.failure.is_some() || Arc::ptr_eq(&self.consumer, &self.client.consumer()) {
            return;
        }
        match LibrdkafkaShardReader::open(&self.client, &self.topic, self.shard, self.position) {
            Ok(mut moved) => {
                moved.watch = self.watch.reassigned(SystemClock.monotonic());
                *self = moved;
            }
            Err(error) => self.failure = Some(error),
        }
    }

    fn watch_fetching(&mut self, has_received: bool) {
        let partition = self.shard.partition();
        match self.watch.step(has_received, SystemClock.monotonic()) {
            FetchStep::Wait => {}
            FetchStep::Seek => {
                // A timeout of zero does not wait. A seek that fails stays unanswered.
                let offset = Offset::Offset(self.position.cast_signed());
                if let Err(error) = self.consumer.seek(&self.topic, partition, offset, Duration::ZERO) {
                    tracing::debug!(shard = self.shard.0, %error, "cannot seek in a silent partition");
                }
            }
            FetchStep::Report { asked_at, is_answered } => {
                self.client.report(&self.consumer, partition, asked_at, is_answered);
            }
        }
    }

    fn explain(topic: &str, shard: ShardId, offset: u64, code: RDKafkaErrorCode) -> LogError {
        match code {
            RDKafkaErrorCode::OffsetOutOfRange | RDKafkaErrorCode::AutoOffsetReset => {
                LogError::OffsetLost { shard, offset, detail: code.to_string() }
            }
            RDKafkaErrorCode::BadMessage | RDKafkaErrorCode::InvalidMessage => {
                LogError::Damaged { shard, offset, detail: code.to_string() }
            }
            RDKafkaErrorCode::TopicAuthorizationFailed => denied(Right::Read, topic),
            other => log_error(KafkaError::MessageConsumption(other)),
        }
    }
}

impl ShardReader for LibrdkafkaShardReader {
    fn drain(&mut self, records_max: usize, take: &mut dyn FnMut(LogRecord<'_>)) -> Result<usize, LogError> {
        self.follow_replacement();
        let mut taken = 0;
        let mut has_received = false;
        while taken < records_max && self.failure.is_none() {
            let (shard, position, failure) = (self.shard, &mut self.position, &mut self.failure);
            let filled = self.queue.consume(records_max - taken, |fetched| match fetched {
                Fetched::Record { offset, timestamp_ms, value } => {
                    let offset = u64::try_from(offset).unwrap_or(0);
                    // A record behind an error would be a skip. A record before the position is of an earlier reader.
                    if failure.is_some() || offset < *position {
                        return;
                    }
                    *position = offset + 1;
                    taken += 1;
                    // Both readers hand over the same bytes.
                    let value = value.get(..=RECORD_BYTES_MAX).unwrap_or(value);
                    take(LogRecord { offset, arrival_ms: u64::try_from(timestamp_ms).unwrap_or(0), value });
                }
                // The library keeps transactions' markers and aborted records to itself. Only this tells of them.
                Fetched::End { offset } => {
                    if failure.is_none() {
                        *position = (*position).max(u64::try_from(offset).unwrap_or(0));
                    }
                }
                Fetched::Failed(code) => {
                    failure.get_or_insert_with(|| LibrdkafkaShardReader::explain(&self.topic, shard, *position, code));
                }
            });
            if filled == 0 {
                break;
            }
            has_received = true;
        }
        if records_max > 0 && self.failure.is_none() {
            self.watch_fetching(has_received);
        }
        match &self.failure {
            Some(error) if taken == 0 => Err(error.clone()),
            _ => Ok(taken),
        }
    }

    fn position(&self) -> u64 {
        self.position
    }
}

impl Drop for LibrdkafkaShardReader {
    fn drop(&mut self) {
        let mut assignment = TopicPartitionList::new();
        assignment.add_partition(&self.topic, self.shard.partition());
        if let Err(error) = self.consumer.incremental_unassign(&assignment) {
            tracing::warn!(shard = self.shard.0, %error, "cannot unassign a partition");
        }
    }
}
