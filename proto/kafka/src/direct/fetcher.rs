//! Asks the brokers for the records of every partition that has a reader, on a thread of its own.
//!
//! One task learns which broker leads which partition. For each broker, one task asks it again and again: while one
//! answer is counted, the next is on its way. A question that fails on the way is asked again from the same offsets,
//! and readers do not notice.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use clicktally_proto::click_log::LogError;
use clicktally_proto::identity::log_id::LogId;
use clicktally_proto::identity::shard_key::ShardId;
use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::fetch_response::PartitionData;
use kafka_protocol::messages::{ApiKey, FetchRequest, FetchResponse, TopicName};
use parking_lot::Mutex;
use tokio::runtime;
use tokio::sync::Notify;
use tokio::task::{JoinError, JoinSet};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use uuid::Uuid;

use super::broker_connection::{Answer, BrokerConnection, BrokerError};
use super::feed::{Chunk, Feed, FetchPosition, Hold, NodeMemory, Pace};
use super::fetch_answer::{FetchAnswer, why_offset_is_lost};
use super::fetch_plan::{self, ANSWER_BYTES, HELD_BYTES_MAX_MIN, HurryLimit, PARTITION_BYTES};
use super::leaders::{BrokerId, Leader, Leaders, topic_name};
use crate::connection::KafkaConnection;
use crate::rights::{Right, denied};

/// The first version that carries format 2.
const FETCH_VERSION_MIN: i16 = 4;
/// From this version on, a Fetch identifies its topic by id. By name, a topic that was made again would answer instead.
const TOPIC_ID_VERSION: i16 = 13;
/// The first version that carries the epoch of the last batch.
const EPOCH_CHECK_VERSION: i16 = 12;
/// Answers end at the first open transaction, and name the aborted ones.
const READ_COMMITTED: i8 = 1;
/// The pause between two questions for leaders while some are unknown. It doubles from the smallest to the largest.
const LEADERS_BACKOFF_MIN: Duration = Duration::from_millis(50);
const LEADERS_BACKOFF_MAX: Duration = Duration::from_secs(1);
/// After this long without a question for leaders, the next one is asked at once.
const LEADERS_QUIET: Duration = Duration::from_secs(5);
/// Known leaders are asked for again after this long. A broker may not know that it has lost a partition, and then
/// gives neither an error nor records.
const LEADERS_AGE_MAX: Duration = Duration::from_secs(10);

/// Fetches until dropped.
#[derive(Debug)]
pub(crate) struct Fetcher {
    shared: Arc<Shared>,
    stop: CancellationToken,
    thread: Option<std::thread::JoinHandle<()>>,
}

#[derive(Debug)]
struct Shared {
    connection: KafkaConnection,
    topic: TopicName,
    memory: Arc<NodeMemory>,
    /// At most one for each partition, for as long as its reader lives.
    feeds: Mutex<BTreeMap<i32, Arc<Feed>>>,
    leaders: Mutex<Leaders>,
    /// The topic that was found first. Readers that name no topic read this one.
    first_log: Mutex<Option<LogId>>,
    /// Notified when the leader of a partition with a reader is not known.
    leaders_wanted: Notify,
    /// Ends the rest between two questions.
    hurried: Notify,
    /// Notified after each answer.
    answered: Notify,
}

impl Fetcher {
    /// Connects when the first reader is opened.
    pub(crate) fn start(
        connection: KafkaConnection,
        topic: &str,
        held_bytes_max: usize,
        pace: Pace,
    ) -> std::io::Result<Fetcher> {
        assert!(held_bytes_max >= HELD_BYTES_MAX_MIN, "an answer on its way has room");
        let shared = Arc::new(Shared {
            topic: topic_name(&connection, topic),
            connection,
            memory: Arc::new(NodeMemory::new(held_bytes_max, pace)),
            feeds: Mutex::default(),
            leaders: Mutex::default(),
            first_log: Mutex::default(),
            leaders_wanted: Notify::new(),
            hurried: Notify::new(),
            answered: Notify::new(),
        });
        let runtime = runtime::Builder::new_current_thread().enable_all().build()?;
        let stop = CancellationToken::new();
        let (fetching, stopped) = (Arc::clone(&shared), stop.clone());
        let thread = std::thread::Builder::new().name("log-fetch".into()).spawn(move || {
            runtime.block_on(async {
                tokio::select! {
                    () = supervise(fetching) => {}
                    () = stopped.cancelled() => {}
                }
            });
        })?;
        Ok(Fetcher { shared, stop, thread: Some(thread) })
    }

    /// `log`: the topic that the reader must find. `None` is returned while an earlier reader of the shard is still
    /// open.
    pub(super) fn open(&self, shard: ShardId, from: u64, log: Option<LogId>) -> Option<OpenFeed> {
        let (mut leaders, mut feeds) = (self.shared.leaders.lock(), self.shared.feeds.lock());
        if feeds.contains_key(&shard.partition()) {
            return None;
        }
        // The known leaders may be those of a former topic. Their next answer tells which topic there is, and no
        // partition is asked for before it.
        if leaders.topic_id != log.or(*self.shared.first_log.lock()) {
            leaders.forget_all();
        }
        let feed = Arc::new(Feed::new(shard, from, log, Arc::clone(&self.shared.memory)));
        feeds.insert(shard.partition(), Arc::clone(&feed));
        if leaders.of_partition(shard.partition()).is_none() {
            self.shared.leaders_wanted.notify_one();
        }
        drop((leaders, feeds));
        self.shared.memory.tell();
        Some(OpenFeed { feed, shared: Arc::clone(&self.shared) })
    }

    /// Waits briefly until the shard's reader can read up to `end`, or has no room for more.
    pub(crate) async fn fetch_to(&self, shard: ShardId, end: u64) {
        let Some(feed) = self.shared.feeds.lock().get(&shard.partition()).cloned() else { return };
        let pace = self.shared.memory.pace;
        let fetched = async {
            loop {
                let answered = self.shared.answered.notified();
                if !feed.position().is_some_and(|position| fetch_plan::is_awaited(&position, end, pace)) {
                    return;
                }
                self.shared.hurried.notify_waiters();
                answered.await;
            }
        };
        let _ = tokio::time::timeout(fetch_plan::HURRY_MAX, fetched).await;
    }
}

impl Drop for Fetcher {
    fn drop(&mut self) {
        self.stop.cancel();
        if self.thread.take().is_some_and(|thread| thread.join().is_err()) {
            tracing::error!("the Kafka fetcher panicked");
        }
    }
}

/// Its partition is fetched until this is dropped.
#[derive(Debug)]
pub(super) struct OpenFeed {
    pub(super) feed: Arc<Feed>,
    shared: Arc<Shared>,
}

impl Drop for OpenFeed {
    fn drop(&mut self) {
        self.shared.feeds.lock().remove(&self.feed.shard.partition());
        self.shared.memory.tell();
    }
}

/// A panic is a bug of ours. Every reader then fails and is opened again at the offset due, and all tasks start anew.
async fn supervise(shared: Arc<Shared>) {
    loop {
        let (Ok(error) | Err(error)) = tokio::spawn(keep_leaders(Arc::clone(&shared))).await;
        tracing::error!(%error, "a Kafka fetch task panicked");
        *shared.leaders.lock() = Leaders::default();
        shared.fail_all(&LogError::Unavailable("the fetching task panicked".into()));
    }
}

/// Learns the leaders when some are wanted or they are old, and keeps one task for each broker. Returns if one of those
/// panics.
async fn keep_leaders(shared: Arc<Shared>) -> JoinError {
    let mut brokers: BTreeSet<BrokerId> = BTreeSet::new();
    let mut asking: JoinSet<BrokerId> = JoinSet::new();
    let (mut backoff, mut asked_last) = (LEADERS_BACKOFF_MIN, None);
    let mut ages = tokio::time::interval_at(Instant::now() + LEADERS_AGE_MAX, LEADERS_AGE_MAX);
    loop {
        let mut are_old = false;
        tokio::select! {
            () = shared.leaders_wanted.notified() => {}
            _ = ages.tick() => are_old = !shared.feeds.lock().is_empty(),
            Some(ended) = asking.join_next() => match ended {
                Ok(broker) => {
                    brokers.remove(&broker);
                }
                Err(error) => return error,
            },
        }
        if are_old || shared.is_any_leader_unknown() {
            match asked_last {
                Some(last) if Instant::now() - last < LEADERS_QUIET => {
                    tokio::time::sleep_until(last + backoff).await;
                    backoff = (backoff * 2).min(LEADERS_BACKOFF_MAX);
                }
                _ => backoff = LEADERS_BACKOFF_MIN,
            }
            shared.learn_leaders().await;
            asked_last = Some(Instant::now());
            ages.reset();
            if shared.is_any_leader_unknown() {
                shared.leaders_wanted.notify_one();
            }
        }
        let known = shared.leaders.lock().brokers.clone();
        for (broker, address) in known {
            if brokers.insert(broker) {
                asking.spawn(ask_broker(Arc::clone(&shared), broker, address));
            }
        }
        shared.memory.tell();
    }
}

/// Asks one broker until it is unreachable, or gone from the cluster.
async fn ask_broker(shared: Arc<Shared>, broker: BrokerId, address: String) -> BrokerId {
    if let Err(error) = shared.ask_until_lost(broker, &address).await {
        tracing::warn!(broker, address, %error, "lost a Kafka broker; refreshing the leaders of its partitions");
    }
    shared.leaders.lock().forget_broker(broker);
    shared.leaders_wanted.notify_one();
    broker
}

type Asked = Vec<(FetchPosition, (Arc<Feed>, Leader))>;

impl Shared {
    fn is_any_leader_unknown(&self) -> bool {
        let leaders = self.leaders.lock();
        self.feeds.lock().keys().any(|&partition| leaders.of_partition(partition).is_none())
    }

    fn fail_all(&self, error: &LogError) {
        self.feeds.lock().values().for_each(|feed| feed.fail(error.clone()));
    }

    /// Offsets of a topic that was made again under the same name hold other records, and leader epochs begin anew with
    /// it.
    fn fail_readers_of_others(&self, found: LogId) {
        let first = *self.first_log.lock().get_or_insert(found);
        for feed in self.feeds.lock().values() {
            if let Some(error) = LogError::of_other_log(feed.log.unwrap_or(first), found) {
                feed.fail(error);
            }
        }
    }

    async fn learn_leaders(&self) {
        let addresses = self.leaders.lock().addresses(&self.connection);
        match Leaders::ask_any(&self.connection, &self.topic, addresses).await {
            Ok(learned) => {
                // Under one lock, so that no reader is opened between the two.
                let mut leaders = self.leaders.lock();
                if let Some(found) = learned.topic_id {
                    self.fail_readers_of_others(found);
                }
                *leaders = learned;
            }
            Err(error @ LogError::Unavailable(_)) => {
                tracing::warn!(%error, "cannot fetch the partition leaders from Kafka");
            }
            Err(error) => self.fail_all(&error),
        }
    }

    async fn ask_until_lost(&self, broker: BrokerId, address: &str) -> Result<(), BrokerError> {
        let mut connection: Option<BrokerConnection> = None;
        let (mut answers, mut empty_answers) = (0, 0_u32);
        let mut hurry_limit = HurryLimit::default();
        loop {
            if self.leaders.lock().brokers.get(&broker).is_none_or(|known| known != address) {
                return Ok(());
            }
            // Taken before the partitions are chosen, so that no reader of a former topic asks the new one.
            let topic_id = self.leaders.lock().topic_id;
            // Counted before the answer comes, so that brokers asked at the same time do not exceed the limit together.
            let mut hold = self.memory.hold(ANSWER_BYTES);
            let (asked, left_out) = match self.choose(broker) {
                (asked, _) if asked.is_empty() => {
                    drop(hold);
                    self.wait_for_room(broker).await;
                    continue;
                }
                chosen => chosen,
            };
            let open = match &mut connection {
                Some(connection) => connection,
                none => none.insert(BrokerConnection::open(&self.connection, address).await?),
            };
            let version_max = if topic_id.is_some() { TOPIC_ID_VERSION } else { TOPIC_ID_VERSION - 1 };
            let version = open.version(ApiKey::Fetch, FETCH_VERSION_MIN..=version_max)?;
            let wait = fetch_plan::wait_max(left_out > 0, empty_answers);
            let question = question((&self.topic, topic_id), &asked, version, wait);
            let sent = Instant::now();
            let answer: Answer<FetchResponse> = tokio::select! {
                biased;
                answer = open.ask(ApiKey::Fetch, version, &question, wait) => answer?,
                () = self.wait_for_other_reader(broker, &asked), if wait == fetch_plan::WAIT_MAX_IDLE => {
                    // A broker answers in order, so only a new connection can overtake the question.
                    (connection, empty_answers) = (None, 0);
                    continue;
                }
            };
            let parts = || answer.message.responses.iter().flat_map(|topic| &topic.partitions);
            let is_empty = parts().all(|part| part.records.as_ref().is_none_or(|records| records.is_empty()));
            empty_answers = if is_empty { empty_answers.saturating_add(1) } else { 0 };
            hold.resize(answer.bytes);
            // The answer is smaller than what was counted for it, so another broker may be asked now.
            self.memory.tell();
            answers += 1;
            // Nothing can be read beyond an open transaction.
            let end_of = |part: &PartitionData| {
                if part.last_stable_offset < 0 { part.high_watermark } else { part.last_stable_offset }
            };
            let ends = parts().map(|part| (part.partition_index, end_of(part))).collect();
            // A topic that was made again lacks our offsets too, and its readers must report that cause instead.
            let lacks_offset = |part| why_offset_is_lost(part).is_some();
            if topic_id.is_some() && version < TOPIC_ID_VERSION && parts().any(lacks_offset) {
                self.learn_leaders().await;
                self.leaders_wanted.notify_one();
            }
            self.hand_out(&asked, answer.message, &Arc::new(hold), answers)?;
            // A checkpoint that this answer does not satisfy hurries again.
            let hurried = self.hurried.notified();
            self.answered.notify_waiters();
            let rested = sent + fetch_plan::rest(self.has_reached(&ends), answer.bytes);
            if Instant::now() < rested {
                let earliest = sent + hurry_limit.shortest_rest(sent);
                // Counts the answer to come, so that no partition seems to have room where the question finds none.
                let _hold = self.memory.hold(ANSWER_BYTES);
                tokio::select! {
                    () = tokio::time::sleep_until(rested) => {}
                    () = async { hurried.await; tokio::time::sleep_until(earliest).await } => {}
                    () = self.wait_for_other_reader(broker, &asked) => {}
                }
            }
        }
    }

    /// A small answer alone does not prove it: the next batch of a partition may be too large for its share.
    fn has_reached(&self, ends: &BTreeMap<i32, i64>) -> bool {
        let feeds = self.feeds.lock();
        let offset_of = |partition| feeds.get(partition)?.position().map(|position| position.offset.cast_signed());
        ends.iter().all(|(partition, end)| offset_of(partition).is_none_or(|offset| offset >= *end))
    }

    /// Waits until some partition of the broker may be asked for again, or something else has changed.
    async fn wait_for_room(&self, broker: BrokerId) {
        let room = self.memory.room.notified();
        tokio::pin!(room);
        // 1. Listen, 2. look once more: so no notification is missed between the two.
        room.as_mut().enable();
        self.memory.want_room();
        // Counts the answer to come, as the question does. Otherwise this finds room where the question finds none.
        let hold = self.memory.hold(ANSWER_BYTES);
        let is_full = self.choose(broker).0.is_empty();
        drop(hold);
        if is_full {
            room.await;
        }
    }

    /// Waits until the broker leads the partition of a reader that is not among those asked for.
    async fn wait_for_other_reader(&self, broker: BrokerId, asked: &Asked) {
        loop {
            // It hears every notification from here on.
            let changed = self.memory.room.notified();
            self.memory.want_room();
            let is_asked = |feed: &Arc<Feed>| asked.iter().any(|(_, (known, _))| Arc::ptr_eq(known, feed));
            if !self.choose(broker).0.iter().all(|(_, (feed, _))| is_asked(feed)) {
                return;
            }
            changed.await;
        }
    }

    /// The broker's partitions that there is memory for, and the number of its other partitions.
    fn choose(&self, broker: BrokerId) -> (Asked, usize) {
        let (leaders, feeds) = (self.leaders.lock(), self.feeds.lock());
        let mut led: Asked = feeds
            .iter()
            .filter_map(|(&partition, feed)| {
                let leader = leaders.of_partition(partition).filter(|leader| leader.broker == broker)?;
                Some((feed.position()?, (Arc::clone(feed), leader)))
            })
            .collect();
        drop((leaders, feeds));
        let all = led.len();
        led.retain(|(position, _)| fetch_plan::has_room(position, &self.memory));
        fetch_plan::put_in_order(&mut led);
        let left_out = all - led.len();
        (led, left_out)
    }

    fn hand_out(&self, asked: &Asked, answer: FetchResponse, hold: &Arc<Hold>, served: u64) -> Result<(), BrokerError> {
        if let Some(code) = ResponseError::try_from_code(answer.error_code) {
            return Err(BrokerError::Protocol(code.to_string()));
        }
        let mut asked: BTreeMap<i32, _> =
            asked.iter().map(|(position, to)| (to.0.shard.partition(), (position, to))).collect();
        for part in answer.responses.into_iter().flat_map(|topic| topic.partitions) {
            let Some((position, (feed, leader))) = asked.remove(&part.partition_index) else { continue };
            match FetchAnswer::of(feed.shard, position.offset, part) {
                FetchAnswer::Records { batches, aborted, next_offset, last_epoch } => {
                    let chunk = Chunk { batches, aborted, answer: Arc::clone(hold) };
                    feed.push(chunk, next_offset, last_epoch, served);
                }
                FetchAnswer::Nothing => {}
                FetchAnswer::LeaderMoved(code) => {
                    tracing::info!(shard = feed.shard.0, %code, "refreshing the leader of a Kafka partition");
                    self.leaders.lock().forget(feed.shard.partition(), *leader);
                    self.leaders_wanted.notify_one();
                }
                FetchAnswer::Denied => feed.fail(denied(Right::Read, &self.topic)),
                FetchAnswer::Failed(error) => feed.fail(error),
            }
        }
        Ok(())
    }
}

fn question((topic, id): (&TopicName, Option<LogId>), asked: &Asked, version: i16, wait: Duration) -> FetchRequest {
    let partitions = asked.iter().map(|(position, (feed, leader))| {
        let partition = FetchPartition::default()
            .with_partition(feed.shard.partition())
            .with_current_leader_epoch(leader.epoch)
            // Always fits: checked when the reader was opened, and since then these are the broker's own offsets.
            .with_fetch_offset(i64::try_from(position.offset).unwrap_or(i64::MAX))
            .with_partition_max_bytes(to_i32(PARTITION_BYTES));
        if version >= EPOCH_CHECK_VERSION { partition.with_last_fetched_epoch(position.last_epoch) } else { partition }
    });
    // Each version encodes either the name or the id.
    let id = id.map_or(Uuid::nil(), |id| Uuid::from_bytes(id.0));
    let topic = FetchTopic::default().with_topic(topic.clone()).with_topic_id(id).with_partitions(partitions.collect());
    FetchRequest::default()
        .with_max_wait_ms(i32::try_from(wait.as_millis()).unwrap_or(i32::MAX))
        .with_min_bytes(1)
        .with_isolation_level(READ_COMMITTED)
        .with_max_bytes(to_i32(ANSWER_BYTES))
        .with_topics(vec![topic])
}

fn to_i32(bytes: usize) -> i32 {
    i32::try_from(bytes).unwrap_or(i32::MAX)
}
