//! Asks the log for offsets: where a partition starts, where it ends, and where a time begins in it.
//!
//! Every checkpoint and several routes ask for an end, so callers share their requests. `question_queue` is the rule
//! for that, and `shared_requests` sends them.

mod question_queue;
mod shared_requests;

use std::sync::Arc;
use std::time::Duration;

use clicktally_proto::click_log::LogError;
use clicktally_proto::event_time::UnixMillis;
use rdkafka::Offset;

use crate::connection::QueryClient;
use crate::direct::WrittenEnds;
use question_queue::Partition;
use shared_requests::SharedRequests;

/// How long one request may take. A caller may wait for three: the one on its way, a shared one, and one alone.
pub(crate) const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
/// Shards ask for their ends within this time of each other. With one answer they also commit in one round of Raft.
const CHECKPOINT_LINGER: Duration = Duration::from_millis(2);

#[derive(Clone)]
pub(crate) struct Offsets {
    queries: Arc<QueryClient>,
    starts: Arc<SharedRequests>,
    ends: Arc<SharedRequests>,
}

impl Offsets {
    pub(crate) fn new(queries: &Arc<QueryClient>) -> Offsets {
        let requests_for = |bound| {
            let queries = Arc::clone(queries);
            SharedRequests::new(move |partitions| {
                queries.list_offsets(partitions, bound, REQUEST_TIMEOUT)?.into_iter().map(number_of).collect()
            })
        };
        let (starts, ends) = (requests_for(Offset::Beginning), requests_for(Offset::End));
        Offsets { queries: Arc::clone(queries), starts, ends }
    }

    /// The first offset that the partition still has.
    pub(crate) async fn start(&self, partition: Partition) -> Result<u64, LogError> {
        self.starts.ask(partition).await
    }

    /// The end of what is readable, at some moment during the call.
    pub(crate) async fn end(&self, partition: Partition) -> Result<u64, LogError> {
        self.ends.ask(partition).await
    }

    /// The first offset that arrived at this time or later; the end of the partition if there is none.
    pub(crate) async fn at(&self, partition: Partition, arrival_ms: UnixMillis) -> Result<u64, LogError> {
        let time = Offset::Offset(i64::try_from(arrival_ms).unwrap_or(i64::MAX));
        match self.queries.off_thread(move |queries| queries.list_offsets(&[partition], time, REQUEST_TIMEOUT)).await?[..]
        {
            [found @ Offset::Offset(_)] => number_of(found),
            _ => self.end(partition).await,
        }
    }
}

/// The log-end offsets of one topic.
pub(crate) struct WrittenOffsets(Arc<SharedRequests>, Arc<WrittenEnds>);

impl WrittenOffsets {
    pub(crate) fn new(ends: WrittenEnds) -> WrittenOffsets {
        let numbers = |partitions: &[Partition]| partitions.iter().map(|(_, number)| *number).collect::<Vec<_>>();
        let ends = Arc::new(ends);
        let shared = Arc::clone(&ends);
        WrittenOffsets(SharedRequests::new(move |partitions| shared.of(&numbers(partitions))), ends)
    }

    /// The ends of the first `partitions`, in a request of their own.
    pub(crate) async fn all(&self, partitions: i32) -> Result<Vec<u64>, LogError> {
        let ends = Arc::clone(&self.1);
        let asked = tokio::task::spawn_blocking(move || ends.of(&Vec::from_iter(0..partitions)));
        asked.await.map_err(|error| LogError::Unavailable(error.to_string()))?
    }

    /// The end of what the leader has appended, at some moment during the call.
    pub(crate) async fn end(&self, partition: Partition) -> Result<u64, LogError> {
        self.0.ask_after(CHECKPOINT_LINGER, partition).await
    }
}

fn number_of(offset: Offset) -> Result<u64, LogError> {
    let number = offset.to_raw().and_then(|raw| u64::try_from(raw).ok());
    number.ok_or_else(|| LogError::Unavailable(format!("the log answered {offset:?} instead of an offset")))
}
