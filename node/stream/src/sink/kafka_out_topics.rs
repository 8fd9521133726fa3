//! Reads: `window_counts` and `late_clicks`. The consumer has a thread of its own and reads a little ahead of the
//! tables.

use super::window_writer::Expired;
use clicktally_proto::event_time::UnixMillis;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use clicktally_kafka::connection::{QueryClient, TokenFeed};
use clicktally_kafka::{KafkaConnection, log_error};
use clicktally_proto::click_log::{LATE_CLICKS, LogError, WINDOW_COUNTS};
use clicktally_proto::clock::Clock;
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::error::KafkaError;
use rdkafka::{Message, Offset, TopicPartitionList};
use tokio::sync::{OnceCell, mpsc};
use tokio::task::JoinHandle;

use super::stalled_partition::ReadTo;
use super::window_rows::{OutProgress, WindowRows};
use super::window_writer::{OutReader, OutTopics, SinkError};

const TOPICS: [&str; 2] = [WINDOW_COUNTS, LATE_CLICKS];
/// The number of batches that the consumer reads ahead of the tables.
const BATCHES_AHEAD_MAX: usize = 2;
const POLL: Duration = Duration::from_millis(100);
const BROKER_DEADLINE: Duration = Duration::from_secs(10);
/// How often an idle reader checks whether a partition has records that it is not receiving.
const LOOK_EVERY: Duration = Duration::from_secs(5);

pub struct KafkaOutTopics {
    log: KafkaConnection,
    clock: Arc<dyn Clock>,
    /// The client is reused, because logging in may take longer than the writer waits for the topic's end offsets.
    queries: OnceCell<Arc<QueryClient>>,
}

impl KafkaOutTopics {
    pub fn new(log: KafkaConnection, clock: Arc<dyn Clock>) -> KafkaOutTopics {
        KafkaOutTopics { log, clock, queries: OnceCell::new() }
    }
}

impl From<KafkaError> for SinkError {
    fn from(error: KafkaError) -> SinkError {
        SinkError::Topics(log_error(error))
    }
}

#[async_trait]
impl OutTopics for KafkaOutTopics {
    async fn read_from(&self, progress: OutProgress) -> Result<Box<dyn OutReader>, SinkError> {
        let (batches, read) = mpsc::channel(BATCHES_AHEAD_MAX);
        let (log, clock) = (self.log.clone(), Arc::clone(&self.clock));
        // Dropping `read` ends the thread at its next batch.
        let thread = tokio::task::spawn_blocking(move || read_batches(&log, &progress, clock.as_ref(), &batches));
        Ok(Box::new(KafkaOutReader { read, thread }))
    }

    /// If another producer's transaction leaves a marker at the end of a partition, the end offset is beyond the last
    /// readable record. The writer then reaches that offset only with the next record.
    async fn ends(&self) -> Result<OutProgress, SinkError> {
        let queries =
            Arc::clone(self.queries.get_or_try_init(|| async { self.log.query_client().map(Arc::new) }).await?);
        let held = blocking(move || queries.held_offsets(WINDOW_COUNTS, BROKER_DEADLINE).map_err(SinkError::Topics));
        let with_records = held.await?.into_iter().filter(|(_, offsets)| !offsets.is_empty());
        Ok(with_records.map(|(partition, offsets)| ((WINDOW_COUNTS, partition), offsets.end)).collect())
    }

    async fn expired(&self, progress: &OutProgress) -> Result<Option<Expired>, SinkError> {
        let (log, progress, now_ms) = (self.log.clone(), progress.clone(), self.clock.now_ms());
        blocking(move || expired(&log, &progress, now_ms)).await
    }
}

async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, SinkError> + Send + 'static,
) -> Result<T, SinkError> {
    let done = tokio::task::spawn_blocking(work).await;
    done.map_err(|error| SinkError::Topics(LogError::Unavailable(error.to_string())))?
}

/// Finds records that Kafka deleted before the writer read them. Compaction keeps a partition's first offset, so only
/// deletion moves it. A partition of late clicks without committed progress is ignored, because late clicks expire in
/// every cluster.
fn expired(log: &KafkaConnection, progress: &OutProgress, now_ms: UnixMillis) -> Result<Option<Expired>, SinkError> {
    let (consumer, mut expired) = (log.out_topics_reader()?, Expired::default());
    let mut tokens = TokenFeed::default();
    tokens.feed(log, consumer.client());
    for topic in TOPICS {
        let named = log.topic(topic);
        let metadata = consumer.fetch_metadata(Some(&named), BROKER_DEADLINE)?;
        for partition in metadata.topics().iter().flat_map(|topic| topic.partitions()).map(|partition| partition.id()) {
            let Some(next) = progress.get(&(topic, partition)).copied().or((topic == WINDOW_COUNTS).then_some(0))
            else {
                continue;
            };
            let (first, end) = consumer.fetch_watermarks(&named, partition, BROKER_DEADLINE)?;
            if next < first {
                let mut assignment = TopicPartitionList::new();
                assignment.add_partition_offset(&named, partition, Offset::Offset(first))?;
                consumer.assign(&assignment)?;
                let oldest = (first < end).then(|| consumer.poll(BROKER_DEADLINE)).flatten().and_then(Result::ok);
                let oldest_ms = oldest.and_then(|record| u64::try_from(record.timestamp().to_millis()?).ok());
                expired.until_ms = expired.until_ms.max(oldest_ms.map_or(now_ms, |oldest_ms| oldest_ms.min(now_ms)));
                expired.first.insert((topic, partition), first);
            }
        }
    }
    Ok((!expired.first.is_empty()).then_some(expired))
}

struct KafkaOutReader {
    read: mpsc::Receiver<WindowRows>,
    thread: JoinHandle<Result<(), SinkError>>,
}

#[async_trait]
impl OutReader for KafkaOutReader {
    async fn next(&mut self) -> Result<WindowRows, SinkError> {
        if let Some(rows) = self.read.recv().await {
            return Ok(rows);
        }
        match (&mut self.thread).await {
            Ok(Err(error)) => Err(error),
            Ok(Ok(())) => Err(SinkError::Topics(LogError::Unavailable("the reader has stopped".into()))),
            Err(error) => Err(SinkError::Topics(LogError::Unavailable(error.to_string()))),
        }
    }
}

/// Reads both topics from the committed offsets until the receiver is dropped. This function blocks.
fn read_batches(
    log: &KafkaConnection,
    progress: &OutProgress,
    clock: &dyn Clock,
    batches: &mpsc::Sender<WindowRows>,
) -> Result<(), SinkError> {
    // PostgreSQL holds the offsets, together with the rows made from these records.
    let consumer = log.out_topics_reader()?;
    let mut assignment = TopicPartitionList::new();
    for topic in TOPICS {
        let named = log.topic(topic);
        let metadata = consumer.fetch_metadata(Some(&named), BROKER_DEADLINE)?;
        for partition in metadata.topics().iter().flat_map(|topic| topic.partitions()) {
            let committed = progress.get(&(topic, partition.id()));
            let from = committed.map_or(Offset::Beginning, |next| Offset::Offset(*next));
            assignment.add_partition_offset(&named, partition.id(), from)?;
        }
    }
    consumer.assign(&assignment)?;
    let mut read_to = ReadTo::new(progress.clone());
    let (mut rows, mut looked_at) = (WindowRows::default(), clock.monotonic());
    let mut first_read_at = looked_at;
    let mut tokens = TokenFeed::default();
    while !batches.is_closed() {
        tokens.feed(log, consumer.client());
        let record = consumer.poll(POLL);
        let is_quiet = record.is_none();
        if let Some(record) = record {
            let record = record.map_err(|error| SinkError::Topics(log.out_topics_error(TOPICS, error)))?;
            if rows.is_empty() {
                first_read_at = clock.monotonic();
            }
            rows.take(
                without_prefix(record.topic()),
                record.partition(),
                record.offset(),
                record.payload().unwrap_or_default(),
            );
        }
        if rows.are_due(is_quiet, clock.monotonic().saturating_sub(first_read_at)) {
            if rows.undecodable > 0 {
                tracing::error!(records = rows.undecodable, "skipped undecodable records of the outbound topics");
            }
            rows.progress.iter().for_each(|(partition, (_, next))| read_to.passed(*partition, *next));
            if batches.blocking_send(std::mem::take(&mut rows)).is_err() {
                break;
            }
        }
        if is_quiet && clock.monotonic().saturating_sub(looked_at) >= LOOK_EVERY {
            require_news(&consumer, &assignment, &mut read_to)?;
            looked_at = clock.monotonic();
        }
    }
    Ok(())
}

fn without_prefix(topic: &str) -> &'static str {
    if topic.ends_with(LATE_CLICKS) { LATE_CLICKS } else { WINDOW_COUNTS }
}

/// Fails if a partition has records that the reader is not receiving. The writer then opens a new reader.
fn require_news(
    consumer: &BaseConsumer,
    assignment: &TopicPartitionList,
    read_to: &mut ReadTo,
) -> Result<(), SinkError> {
    for element in assignment.elements() {
        let partition = element.partition();
        let topic = without_prefix(element.topic());
        let (first, end) = consumer.fetch_watermarks(element.topic(), partition, BROKER_DEADLINE)?;
        if read_to.is_stalled((topic, partition), first..end) {
            let reason = format!("{topic}/{partition} ends at {end}, and its reader gets nothing");
            return Err(SinkError::Topics(LogError::Unavailable(reason)));
        }
    }
    Ok(())
}
