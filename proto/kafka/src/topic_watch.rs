//! Makes a reader of the client library fail when its topic is deleted and recreated, as the direct reader does.
//!
//! The library follows the topic's name. It reports a shorter new topic as a lost offset, and reads on in a longer one.
//! So a thread asks the brokers for the topic's id at an interval, and again before an offset counts as lost.

use std::sync::Arc;
use std::time::Duration;

use clicktally_proto::click_log::{LogError, LogRecord, ShardReader};
use clicktally_proto::identity::log_id::LogId;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio_util::sync::{CancellationToken, DropGuard};

use crate::connection::KafkaConnection;
use crate::direct::topic_id;

const REQUEST_INTERVAL: Duration = Duration::from_secs(2);

/// Dropping it ends its thread.
pub(crate) struct TopicWatch {
    shared: Arc<Shared>,
    _stop: DropGuard,
}

#[derive(Default)]
struct Shared {
    requests: Mutex<IdRequests>,
    /// Ends the pause between two requests.
    hurried: Notify,
}

/// Requests are numbered from 1, and run one at a time.
#[derive(Debug, Default, Clone, Copy)]
struct IdRequests {
    begun: u64,
    ended: u64,
    /// The answer to request `ended`. `None`: it failed, or the brokers give no ids.
    newest: Option<LogId>,
    /// The topic that was found first. Readers that name no topic read this one.
    first: Option<LogId>,
}

impl TopicWatch {
    /// `topic`: without the prefix.
    pub(crate) fn start(connection: KafkaConnection, topic: String) -> std::io::Result<TopicWatch> {
        let shared = Arc::new(Shared::default());
        let stop = CancellationToken::new();
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let (asking, stopped) = (Arc::clone(&shared), stop.clone());
        std::thread::Builder::new().name("log-topic-id".into()).spawn(move || {
            runtime.block_on(async {
                tokio::select! {
                    () = asking.keep_asking(&connection, &topic) => {}
                    () = stopped.cancelled() => {}
                }
            });
        })?;
        Ok(TopicWatch { shared, _stop: stop.drop_guard() })
    }

    pub(crate) fn first(&self) -> Option<LogId> {
        self.shared.requests.lock().first
    }

    /// `log`: as in [`clicktally_proto::click_log::ClickLog::open`].
    pub(crate) fn guard(&self, inner: Box<dyn ShardReader>, log: Option<LogId>) -> Box<dyn ShardReader> {
        let opened_after = self.shared.requests.lock().begun;
        Box::new(WatchedShardReader { inner, log, shared: Arc::clone(&self.shared), opened_after, lost_after: None })
    }
}

impl Shared {
    async fn keep_asking(&self, connection: &KafkaConnection, topic: &str) {
        loop {
            self.requests.lock().begun += 1;
            let newest = topic_id(connection, topic).await.ok().flatten();
            self.end_request(newest);
            let _ = tokio::time::timeout(REQUEST_INTERVAL, self.hurried.notified()).await;
        }
    }

    fn end_request(&self, newest: Option<LogId>) {
        let mut requests = self.requests.lock();
        let IdRequests { begun, first, .. } = *requests;
        *requests = IdRequests { begun, ended: begun, newest, first: first.or(newest) };
    }
}

struct WatchedShardReader {
    inner: Box<dyn ShardReader>,
    log: Option<LogId>,
    shared: Arc<Shared>,
    /// The last request that began before the reader was opened. Its answer may name the previous topic.
    opened_after: u64,
    /// The last request that began before the library reported a lost offset.
    lost_after: Option<u64>,
}

impl ShardReader for WatchedShardReader {
    fn drain(&mut self, records_max: usize, take: &mut dyn FnMut(LogRecord<'_>)) -> Result<usize, LogError> {
        let IdRequests { ended, newest, first, .. } = *self.shared.requests.lock();
        if ended > self.opened_after
            && let Some((counted, found)) = self.log.or(first).zip(newest)
            && let Some(error) = LogError::of_other_log(counted, found)
        {
            return Err(error);
        }
        if self.lost_after.is_some_and(|request| ended <= request) {
            return Ok(0);
        }
        match self.inner.drain(records_max, take) {
            // The inner reader repeats its error when it is drained again.
            Err(LogError::OffsetLost { .. }) if self.lost_after.is_none() => {
                self.lost_after = Some(self.shared.requests.lock().begun);
                self.shared.hurried.notify_one();
                Ok(0)
            }
            drained => drained,
        }
    }

    fn position(&self) -> u64 {
        self.inner.position()
    }
}
